apiVersion: v1
kind: Namespace
metadata:
  name: logd
  annotations: # deleting the Namespace would delete all claims and Secrets
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
  labels:
    pod-security.kubernetes.io/enforce: restricted
    pod-security.kubernetes.io/warn: restricted
