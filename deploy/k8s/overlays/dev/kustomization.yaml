# kubectl apply -k deploy/k8s/overlays/dev
#
# Three small nodes that may share a machine, as on kind or minikube, and a gateway.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: logd-dev
# namespace.yaml is no resource here: deleting the overlay would delete all claims and Secrets with it.
resources:
  - ../../base
components:
  - ../../components/acl
  - ../../components/gateway
patches:
  - target:
      kind: StatefulSet
      name: logd
    patch: |-
      - op: remove
        path: /spec/template/spec/affinity
      - op: replace
        path: /spec/template/spec/containers/0/resources
        value:
          requests: {cpu: 50m, memory: 128Mi}
          limits: {memory: 512Mi}
      - op: replace
        path: /spec/volumeClaimTemplates/0/spec/resources/requests/storage
        value: 1Gi
  - target:
      kind: Deployment
      name: logd-gateway
    patch: |-
      - op: replace
        path: /spec/replicas
        value: 1
