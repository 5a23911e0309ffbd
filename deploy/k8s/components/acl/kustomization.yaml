# A policy that keeps applications apart. Add yours to policy.csv.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
configMapGenerator:
  - name: logd-acl
    files:
      - policy.csv
    options:
      disableNameSuffixHash: true # nodes reload a changed policy, so their pods need not be replaced
patches:
  - patch: |-
      apiVersion: apps/v1
      kind: StatefulSet
      metadata:
        name: logd
      spec:
        template:
          spec:
            containers:
              - name: logd
                env:
                  - {name: LOGD_ACL_POLICY, value: /etc/logd/acl/policy.csv}
                volumeMounts:
                  - {name: acl, mountPath: /etc/logd/acl, readOnly: true}
  # This appends the volume, because the component cert-manager replaces another by its index.
  - target:
      kind: StatefulSet
      name: logd
    patch: |-
      - op: add
        path: /spec/template/spec/volumes/-
        value: {name: acl, configMap: {name: logd-acl}}
