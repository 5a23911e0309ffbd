cluster = "k8s"

listener {
  address = "127.0.0.1:8410" # the pod's containers share it
}

# A job is too short-lived for gossip, so it needs no gossip key. The proxy learns the other
# nodes from the ones listed here.
discovery "static" {
  nodes = ["logd-0.logd.logd.svc:8400", "logd-1.logd.logd.svc:8400", "logd-2.logd.logd.svc:8400"]
}

admin {
  address = "0.0.0.0:8412" # the kubelet's probes come from outside
}

upstream {
  tls {
    ca_file   = "/etc/logproxy/secret/ca.pem"
    cert_file = "/etc/logproxy/secret/tls.pem"
    key_file  = "/etc/logproxy/secret/tls-key.pem"
  }
}

limits {
  memory = "160MiB" # the proxy refuses calls above this; keep it below GOMEMLIMIT and the container's limit
}

produce {
  max_held_bytes = "32MiB"
}

drain_timeout = "30s" # terminationGracePeriodSeconds is longer
log_format    = "json"
