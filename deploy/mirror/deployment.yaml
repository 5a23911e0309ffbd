apiVersion: apps/v1
kind: Deployment
metadata:
  name: logd-mirror
spec:
  replicas: 1 # a second one does no harm, but doubles the traffic and the target's writes
  strategy:
    type: Recreate # a mirror that is behind is not ready, and would hold up a rolling update
  selector:
    matchLabels:
      app.kubernetes.io/name: logd-mirror
  template:
    metadata:
      labels:
        app.kubernetes.io/name: logd-mirror
        logd.io/client: "true" # may reach the nodes
        logd.io/cluster: k8s # of the target
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "8422"
    spec:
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
        - name: mirror
          image: logd:dev
          command: [logd, mirror, -config, /etc/logd-mirror/mirror.hcl]
          env:
            - name: GOMEMLIMIT # nine tenths of limits.memory
              value: 230MiB
          ports:
            - name: mirror-admin
              containerPort: 8422
          livenessProbe:
            httpGet:
              path: /healthz
              port: mirror-admin
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe: # passes while the target could take over
            httpGet:
              path: /readyz
              port: mirror-admin
            timeoutSeconds: 2
          resources:
            requests:
              cpu: 200m
              memory: 128Mi
            limits:
              memory: 256Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: config
              mountPath: /etc/logd-mirror
              readOnly: true
            - name: tls
              mountPath: /secrets
              readOnly: true
      volumes:
        - name: config
          configMap:
            name: logd-mirror
        - name: tls
          secret:
            secretName: logd-mirror
            defaultMode: 0440
