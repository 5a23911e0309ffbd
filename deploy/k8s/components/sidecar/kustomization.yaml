# Adds a logproxy to the pods of each workload with the label logd.io/sidecar: "true". The
# proxy finds the nodes in the namespace logd by gossip.
#
# Needs a Secret "logproxy" in the workload's namespace: gossip.key, ca.pem, and a proxy
# certificate in tls.pem and tls-key.pem.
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
