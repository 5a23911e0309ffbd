# kubectl apply -k deploy/k8s/sidecar-cert-manager
#
# The example sidecar with a certificate from cert-manager and with DNS discovery, so that
# no Secret is made by hand. Read the warning in certificate.yaml first.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../sidecar
  - certificate.yaml
components:
  - ../components/sidecar-dns
patches:
  - patch: |-
      apiVersion: apps/v1
      kind: Deployment
      metadata:
        name: tail
      spec:
        template:
          spec:
            volumes:
              - name: logproxy
                secret:
                  secretName: tail-logproxy
                  items:
                    - {key: ca.crt, path: ca.pem}
                    - {key: tls.crt, path: tls.pem}
                    - {key: tls.key, path: tls-key.pem}
