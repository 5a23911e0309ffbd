# kustomization.yaml selects the targets, whatever their kind and name.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: any
spec:
  template:
    metadata:
      labels:
        logd.io/client: "true" # may reach the nodes
        logd.io/cluster: k8s # of this cluster
    spec:
      initContainers:
        - name: logproxy
          image: logd:dev
          restartPolicy: Always # a native sidecar: it starts before the program and stops after it
          command: [logproxy, agent]
          env:
            - {name: LOGPROXY_CLUSTER, value: k8s}
            - {name: LOGPROXY_GOSSIP_RETRY_JOIN, value: "logd-0.logd.logd.svc:8401,logd-1.logd.logd.svc:8401,logd-2.logd.logd.svc:8401"}
            - {name: LOGPROXY_GOSSIP_KEY_FILE, value: /etc/logproxy/secret/gossip.key}
            - {name: LOGPROXY_GOSSIP_ADVERTISE_ADDRESS, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: LOGPROXY_UPSTREAM_TLS_CA_FILE, value: /etc/logproxy/secret/ca.pem}
            - {name: LOGPROXY_UPSTREAM_TLS_CERT_FILE, value: /etc/logproxy/secret/tls.pem}
            - {name: LOGPROXY_UPSTREAM_TLS_KEY_FILE, value: /etc/logproxy/secret/tls-key.pem}
            - {name: LOGPROXY_ADMIN_ADDRESS, value: "0.0.0.0:8412"} # probes and Prometheus come from outside
            - {name: LOGPROXY_ADMIN_METRICS, value: lean}
            - {name: LOGPROXY_LOG_FORMAT, value: json}
            - name: LOGPROXY_ZONE # Kubernetes 1.35 and later copy the label from the machine
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
          ports:
            - {name: proxy-gossip, containerPort: 8411, protocol: TCP}
            - {name: proxy-gossip-u, containerPort: 8411, protocol: UDP}
            - {name: proxy-admin, containerPort: 8412, protocol: TCP}
          startupProbe: # the program starts when the log can be used
            httpGet: {path: /readyz, port: 8412}
            periodSeconds: 1
            failureThreshold: 300
          livenessProbe: # passes even while the cluster is down
            httpGet: {path: /healthz, port: 8412}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          volumeMounts:
            - {name: logproxy, mountPath: /etc/logproxy/secret, readOnly: true}
          resources:
            requests: {cpu: 100m, memory: 64Mi}
            limits: {memory: 256Mi} # the proxy's memory budget follows this limit
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 0 # the group of a Secret's files in a pod without fsGroup
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
      volumes:
        - name: logproxy
          secret:
            secretName: logproxy
            defaultMode: 0440 # the proxy refuses a key that everyone can read
