# A program that talks to the log as if it were local: its container follows the
# log through 127.0.0.1:8410, with no certificate and no address of any node.
#
# logproxy is a native sidecar (an init container that is always restarted,
# Kubernetes 1.29 or later): it is ready before the program starts, and it is
# stopped after the program has ended, so that no preStop hook is needed on either
# side.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: tail
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: tail
  template:
    metadata:
      labels:
        app.kubernetes.io/name: tail
        logd.io/client: "true" # may reach the nodes
        logd.io/cluster: k8s # of this cluster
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
      initContainers:
        - name: logproxy
          image: logd:dev
          restartPolicy: Always
          command: [logproxy, agent, -config, /etc/logproxy/config]
          env:
            # Gossip runs on addresses that other pods reach.
            - name: LOGPROXY_GOSSIP_ADVERTISE_ADDRESS
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: GOMEMLIMIT # nine tenths of limits.memory
              value: 230MiB
          ports:
            - name: proxy-gossip
              containerPort: 8411
            - name: proxy-gossip-u
              containerPort: 8411
              protocol: UDP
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
      volumes:
        - name: config
          configMap:
            name: logproxy
        - name: secret
          secret:
            secretName: logproxy
            defaultMode: 0440
