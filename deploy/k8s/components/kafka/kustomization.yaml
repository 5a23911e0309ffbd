# Lets proxies serve Kafka's clients on port 9092. List it after the component gateway, sidecar or sidecar-dns.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: workload.yaml
    target:
      kind: (Deployment|StatefulSet|DaemonSet|ReplicaSet|Job)
      labelSelector: logd.io/sidecar=true
  - path: cronjob.yaml
    target:
      kind: CronJob
      labelSelector: logd.io/sidecar=true
  - path: gateway.yaml
    target: {kind: Deployment, name: logd-gateway}
  - target: {kind: Deployment, name: logd-gateway} # a merge would confuse the two ports of gossip
    patch: |-
      - {op: add, path: /spec/template/spec/containers/0/ports/-, value: {name: kafka, containerPort: 9092}}
  - target: {kind: Service, name: logd-gateway}
    patch: |-
      - {op: add, path: /spec/ports/-, value: {name: kafka, port: 9092, targetPort: kafka}}
  - target: {kind: NetworkPolicy, name: logd-gateway}
    patch: |-
      - {op: add, path: /spec/ingress/0/ports/-, value: {port: 9092}}
