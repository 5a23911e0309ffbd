# Set these below the key logproxy in your chart's values.

image: logd:0.7.0

# The cluster's name, and its nodes' headless Service.
clusterName: k8s
service: logd
namespace: logd

discovery: gossip # or dns, for pods that should hold no gossip key

kafka: false # serves Kafka's clients on 127.0.0.1:9092

# If true, the proxy gets its certificate and the gossip key from the gateway, and needs no Secret.
enrol: false
caConfigMap: logd-ca # for enrol: has the cluster's public ca.pem

# Without enrol: holds the proxy's certificate and, for gossip, gossip.key.
secretName: logproxy
secretKeys: {ca: ca.pem, cert: tls.pem, key: tls-key.pem} # cert-manager: ca.crt, tls.crt, tls.key
gossipSecretName: "" # another Secret for gossip.key

# Settings as variables, which override the helper's own: docs/ops/configuration.md has all.
env:
  LOGPROXY_ADMIN_METRICS: lean
  LOGPROXY_LOG_FORMAT: json
  GOMAXPROCS: 1 # a call then wakes no further thread; raise it if the proxy needs more than a core

resources:
  requests: {cpu: 100m, memory: 64Mi}
  limits: {memory: 256Mi} # the proxy's memory budget follows this limit
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 0 # the group of a Secret's files in a pod without fsGroup
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
  seccompProfile: {type: RuntimeDefault}
