# Use this in place of the component sidecar for pods that should hold no gossip key. The
# proxy finds the nodes through their headless Service.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../sidecar
patches:
  - path: workload.yaml
    target:
      kind: (Deployment|StatefulSet|DaemonSet|ReplicaSet|Job)
      labelSelector: logd.io/sidecar=true
  - path: cronjob.yaml
    target:
      kind: CronJob
      labelSelector: logd.io/sidecar=true
