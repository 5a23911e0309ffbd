# kustomization.yaml selects the targets, whatever their kind and name.
# The volume leaves out the gossip key, even if the Secret has one.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: any
spec:
  template:
    spec:
      initContainers:
        - name: logproxy
          env:
            - {name: LOGPROXY_DISCOVERY_DNS_NAME, value: logd.logd.svc}
            - {name: LOGPROXY_DISCOVERY_DNS_PORT, value: "8400"}
            - {name: LOGPROXY_GOSSIP_RETRY_JOIN, $patch: delete}
            - {name: LOGPROXY_GOSSIP_KEY_FILE, $patch: delete}
            - {name: LOGPROXY_GOSSIP_ADVERTISE_ADDRESS, $patch: delete}
          ports:
            - {containerPort: 8411, protocol: TCP, $patch: delete}
            - {containerPort: 8411, protocol: UDP, $patch: delete}
      volumes:
        - name: logproxy
          secret:
            items:
              - {key: ca.pem, path: ca.pem}
              - {key: tls.pem, path: tls.pem}
              - {key: tls-key.pem, path: tls-key.pem}
