# A batch job that reads the existing records and exits. Kubernetes then stops the sidecar,
# and the Job completes.
apiVersion: batch/v1
kind: Job
metadata:
  name: export
spec:
  backoffLimit: 3
  activeDeadlineSeconds: 3600
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels:
        app.kubernetes.io/name: export
        logd.io/client: "true" # may reach the nodes
        logd.io/cluster: k8s # of this cluster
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
      initContainers:
        - name: logproxy
          image: logd:dev
          restartPolicy: Always
          command: [logproxy, agent, -config, /etc/logproxy/config]
          env:
            - name: GOMEMLIMIT # nine tenths of limits.memory
              value: 230MiB
          ports:
            - name: proxy-admin
              containerPort: 8412
          startupProbe: # the program starts when the log can be used
            httpGet:
              path: /readyz
              port: proxy-admin
            periodSeconds: 1
            failureThreshold: 300
          livenessProbe: # passes even while the cluster is down
            httpGet:
              path: /healthz
              port: proxy-admin
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            requests:
              cpu: 100m
              memory: 64Mi
            limits:
              memory: 256Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: config
              mountPath: /etc/logproxy/config
              readOnly: true
            - name: secret
              mountPath: /etc/logproxy/secret
              readOnly: true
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
      volumes:
        - name: config
          configMap:
            name: logproxy-job
        - name: secret
          secret:
            secretName: logproxy
            defaultMode: 0440
