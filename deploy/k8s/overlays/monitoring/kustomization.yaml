# kubectl apply -k deploy/k8s/overlays/monitoring
#
# The cert-manager overlay, plus scrape targets and rules for the Prometheus operator.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: logd
resources:
  - ../cert-manager
components:
  - ../../components/monitoring
