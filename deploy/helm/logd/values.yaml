# values.schema.json says what each may be; a value that it does not know is refused.

image:
  repository: logd
  tag: "" # the chart's appVersion
  pullPolicy: IfNotPresent
  pullSecrets: []

# The first part of every identity: spiffe://<clusterName>/storage/<pod>. Of two
# clusters in one Kubernetes each has its own: their proxies are told apart by it.
clusterName: k8s

nodes:
  replicas: 3 # odd: 3 survive the loss of one, 5 of two
  cpu: 500m
  memoryMiB: 1024 # the limit; the programs begin to save at nine tenths of it
  storage:
    size: 10Gi
    class: "" # the cluster's default
  spread: required # of machines: required, preferred or none
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""

settings:
  heartbeatTimeout: 1s # 300ms on local disks
  drainTimeoutSeconds: 30 # a pod has half as long again, and at least 15 s more
  logLevel: info
  retain: # without both, everything is kept
    age: "" # 168h
    size: "" # 7GiB; well below nodes.storage.size
  # More HCL for every node, read after the rest: docs/ops/configuration.md has all settings.
  extra: ""

# A casbin policy: who may produce, consume, join and speak for others. Without
# one, roles alone decide.
acl:
  policy: ""

gossip:
  secretName: logd-gossip # has gossip.key, made by `logd keygen`

tls:
  # Made by hand with `logd tls`: ca.pem, and <pod>.pem and <pod>-key.pem of each.
  secretName: logd-tls
  certManager:
    enabled: false # true: cert-manager makes and renews them
    duration: 2160h
    renewBefore: 720h
    # Another's issuer; without a name, the chart makes a CA of its own.
    issuer:
      name: ""
      kind: Issuer

# A proxy for clients that cannot have one beside them.
gateway:
  enabled: false
  replicas: 2
  cpu: 500m
  memoryMiB: 1024
  # ca.crt, tls.crt and tls.key, of role proxy; with cert-manager it is made.
  tlsSecretName: logd-gateway-tls

networkPolicy:
  enabled: true
  monitoringNamespace: monitoring

# ServiceMonitor, PodMonitor and PrometheusRule of the Prometheus operator.
monitoring:
  enabled: false
  interval: 15s
  labels: {} # what your Prometheus selects by
