# A logproxy for clients that cannot run a sidecar. Clients present a certificate, and the
# proxy calls the nodes on their behalf if the policy allows it (impersonate.as).
#
# Needs the Secret logd-gossip of the cluster, and logd-gateway-tls: ca.crt,
# tls.crt and tls.key of role proxy. The component cert-manager makes the second.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - deployment.yaml
  - service.yaml
  - pdb.yaml
  - networkpolicy.yaml
configMapGenerator:
  - name: logd-gateway
    files:
      - logproxy.hcl
labels:
  - pairs:
      app.kubernetes.io/part-of: logd
