# Scrapes the nodes through the headless Service, which includes nodes that are not ready.
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: logd
spec:
  selector:
    matchLabels:
      app.kubernetes.io/part-of: logd
      logd.io/scrape: nodes
  endpoints:
    - port: admin
      path: /metrics
      interval: 15s
      # The rules and dashboards rely on these labels.
      relabelings:
        - targetLabel: job
          replacement: logd
        - targetLabel: cluster
          replacement: k8s
