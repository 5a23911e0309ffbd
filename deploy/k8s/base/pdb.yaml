# Draining machines evicts one logd node at a time, and waits while a node is not ready.
# Kubernetes may always evict a node that is not ready.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: logd
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: IfHealthyBudget
  selector:
    matchLabels:
      app.kubernetes.io/name: logd
      app.kubernetes.io/component: storage
