# A program that talks to the log as if it were local: its container follows the
# log through 127.0.0.1:8410, with no certificate and no address of any node.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: tail
  labels:
    logd.io/sidecar: "true" # the component in kustomization.yaml adds the proxy
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: tail
  template:
    metadata:
      labels:
        app.kubernetes.io/name: tail
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "8412"
        kubectl.kubernetes.io/default-container: tail
    spec:
      # The whole pod shares one grace period. It covers the program's shutdown and then the
      # proxy's drain_timeout of 30s.
      terminationGracePeriodSeconds: 90
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: tail
          image: logd:dev # replace with your image, which needs no logd code
          command: [logd, consume, -follow]
          resources:
            requests:
              cpu: 50m
              memory: 32Mi
            limits:
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
