# This headless Service gives each pod the DNS name that it advertises and has in its
# certificate.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "logd.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "logd.labels" . | nindent 4 }}
    {{- include "logd.selector" . | nindent 4 }}
    logd.io/scrape: nodes
spec:
  clusterIP: None
  # Nodes must find each other to become ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "logd.selector" . | nindent 4 }}
  ports:
    - name: rpc
      port: 8400
      targetPort: rpc
    - name: gossip
      port: 8401
      targetPort: gossip
    - name: gossip-udp
      port: 8401
      protocol: UDP
      targetPort: gossip-udp
    - name: admin
      port: 8402
      targetPort: admin
---
# This Service leads to any ready node. It is for operators and for clients that follow the
# leader themselves.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "logd.name" . }}-client
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "logd.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "logd.selector" . | nindent 4 }}
  ports:
    - name: rpc
      port: 8400
      targetPort: rpc
