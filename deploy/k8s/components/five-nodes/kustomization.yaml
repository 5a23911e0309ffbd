# Five nodes, which tolerate two failures. Before you take this component out of an overlay,
# let two nodes leave: see docs/ops/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
replicas:
  - {name: logd, count: 5}
configMapGenerator:
  - name: logd
    behavior: merge
    files:
      - nodes.hcl
