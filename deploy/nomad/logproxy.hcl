# The logproxy of app.nomad.hcl and system.nomad.hcl. It gets its gossip address from its
# environment, and the addresses to join from join.hcl. Nomad renders the files in /secrets.

cluster  = "nomad"
data_dir = "/local/data" # remembers the cluster across restarts

listener {
  address = "127.0.0.1:8410" # shared by the group's tasks (app) or by the host's programs (system)
}

gossip {
  key_file = "/secrets/gossip.key"
}

admin {
  address = "0.0.0.0:8412" # checks and Prometheus come from outside
}

upstream {
  tls {
    ca_file   = "/secrets/ca.pem"
    cert_file = "/secrets/proxy.pem"
    key_file  = "/secrets/proxy-key.pem"
  }
}

drain_timeout = "30s" # kill_timeout is longer
log_format    = "json"
