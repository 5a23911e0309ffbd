# Every logproxy of this cluster, sidecars too, in all namespaces.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: logproxy
spec:
  namespaceSelector:
    any: true
  selector:
    matchLabels:
      logd.io/client: "true"
      logd.io/cluster: k8s
  podMetricsEndpoints:
    - port: proxy-admin
      path: /metrics
      interval: 15s
      # The rules and dashboards rely on these labels.
      relabelings:
        - targetLabel: job
          replacement: logproxy
        - targetLabel: cluster
          replacement: k8s
---
# Every mirror that copies to this cluster, in all namespaces.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: logd-mirror
spec:
  namespaceSelector:
    any: true
  selector:
    matchLabels:
      app.kubernetes.io/name: logd-mirror
      logd.io/cluster: k8s
  podMetricsEndpoints:
    - port: mirror-admin
      path: /metrics
      interval: 15s
      # The rules and dashboards rely on these labels.
      relabelings:
        - targetLabel: job
          replacement: logd-mirror
        - targetLabel: cluster
          replacement: k8s
