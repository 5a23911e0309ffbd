# This headless Service gives each pod the DNS name that it advertises and has in its
# certificate. Nodes use these names to find each other, and proxies use them to find their
# first node.
apiVersion: v1
kind: Service
metadata:
  name: logd
  labels:
    app.kubernetes.io/name: logd
    logd.io/scrape: nodes
spec:
  clusterIP: None
  # Nodes must find each other to become ready.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: logd
    app.kubernetes.io/component: storage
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
# leader themselves. Other clients use a logproxy.
apiVersion: v1
kind: Service
metadata:
  name: logd-client
spec:
  selector:
    app.kubernetes.io/name: logd
    app.kubernetes.io/component: storage
  ports:
    - name: rpc
      port: 8400
      targetPort: rpc
