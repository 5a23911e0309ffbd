# All replicas share this certificate, so they are one principal and share request ids.
#
# WARNING: by default, cert-manager signs every request to a ClusterIssuer. Any namespace
# could then request spiffe://k8s/admin/admin and control the cluster. Restrict the URIs
# before you create the issuer: see docs/ops/kubernetes.md.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: tail-logproxy
spec:
  uris: ["spiffe://k8s/proxy/tail"]
  secretName: tail-logproxy
  duration: 24h
  renewBefore: 8h
  privateKey:
    algorithm: ECDSA
    size: 256
    rotationPolicy: Always
  usages: [digital signature, server auth, client auth]
  issuerRef:
    kind: ClusterIssuer
    name: company # your issuer, whose CA the nodes trust
