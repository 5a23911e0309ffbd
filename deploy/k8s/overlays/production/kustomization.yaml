# kubectl apply -k deploy/k8s/overlays/production
#
# Three nodes and a gateway. The nodes run on separate machines, and in separate zones if
# there are enough. Set your image and your storage class here.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: logd
# namespace.yaml is no resource here: deleting the overlay would delete all claims and Secrets with it.
resources:
  - ../../base
components:
  - ../../components/acl
  - ../../components/gateway
images:
  - name: logd
    newName: registry.example.net/logd
    newTag: v0.7.0
# Adds a file to the base configuration. A node reads the files in name order, so this one
# comes last.
configMapGenerator:
  - name: logd
    behavior: merge
    files:
      - production.hcl
patches:
  - target:
      kind: StatefulSet
      name: logd
    path: statefulset.yaml
