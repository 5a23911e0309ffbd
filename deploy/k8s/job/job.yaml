# A batch job that reads the existing records and exits. Kubernetes then stops the sidecar,
# and the Job completes.
apiVersion: batch/v1
kind: Job
metadata:
  name: export
  labels:
    logd.io/sidecar: "true" # the component in kustomization.yaml adds the proxy
spec:
  backoffLimit: 3
  activeDeadlineSeconds: 3600
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels:
        app.kubernetes.io/name: export
      annotations:
        kubectl.kubernetes.io/default-container: export
    spec:
      restartPolicy: Never
      # Covers the program's shutdown and then the proxy's drain_timeout of 30s.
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
        - name: export
          image: logd:dev # replace with your image, which needs no logd code
          command: [logd, consume, -from, earliest, -format, json]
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
