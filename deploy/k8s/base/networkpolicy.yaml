# Limits a node's traffic. It admits the other nodes, Prometheus, and pods in any namespace
# with the labels logd.io/client and logd.io/cluster. The kubelet's probes come from the
# pod's own machine, which a policy does not block.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: logd
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: logd
      app.kubernetes.io/component: storage
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: logd
              app.kubernetes.io/component: storage
        - namespaceSelector: {}
          podSelector:
            matchLabels:
              logd.io/client: "true"
              logd.io/cluster: k8s
      ports:
        - port: 8400
        - port: 8401
        - port: 8401
          protocol: UDP
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
      ports:
        - port: 8402
  egress:
    - to:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: logd
              app.kubernetes.io/component: storage
      ports:
        - port: 8400
        - port: 8401
        - port: 8401
          protocol: UDP
    # Proxies take part in gossip.
    - to:
        - namespaceSelector: {}
          podSelector:
            matchLabels:
              logd.io/client: "true"
              logd.io/cluster: k8s
      ports:
        - port: 8411
        - port: 8411
          protocol: UDP
    - to:
        - namespaceSelector: {}
          podSelector:
            matchLabels:
              k8s-app: kube-dns
      ports:
        - port: 53
        - port: 53
          protocol: UDP
