# kubectl apply -k deploy/k8s/sidecar
#
# Needs a Secret "logproxy" in its namespace: gossip.key, ca.pem, and a proxy
# certificate in tls.pem and tls-key.pem. The cluster is in namespace logd.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - deployment.yaml
components:
  - ../components/sidecar
