# Runs only the first node, after `logd restore`: see docs/ops/kubernetes.md.
# Never apply it to a running cluster, which would lose its majority.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../overlays/bucket
replicas:
  - {name: logd, count: 1}
patches:
  - target:
      kind: StatefulSet
      name: logd
    patch: |-
      - op: add
        path: /spec/template/spec/initContainers
        value:
          - name: restore
            command: [logd, restore, -skip-if-restored, -config, /etc/logd/config, -name, logd-0]
            args: [-from, "s3://example-logs/prod", -take-over, /var/lib/logd/data]
      - {op: copy, from: /spec/template/spec/containers/0/image, path: /spec/template/spec/initContainers/0/image}
      - {op: copy, from: /spec/template/spec/containers/0/env, path: /spec/template/spec/initContainers/0/env}
      - {op: copy, from: /spec/template/spec/containers/0/resources, path: /spec/template/spec/initContainers/0/resources}
      - {op: copy, from: /spec/template/spec/containers/0/securityContext, path: /spec/template/spec/initContainers/0/securityContext}
      - {op: copy, from: /spec/template/spec/containers/0/volumeMounts, path: /spec/template/spec/initContainers/0/volumeMounts}
