# kubectl apply -k deploy/mirror
#
# Put your nodes into mirror.hcl, and the six files that it names into a Secret
# "logd-mirror". The source's network policy has to let the pod reach port 8400.
# Delete the Deployment after a promotion.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - deployment.yaml
configMapGenerator:
  - name: logd-mirror
    files:
      - mirror.hcl
