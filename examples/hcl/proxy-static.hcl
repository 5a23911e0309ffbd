# A sidecar that takes no part in gossip. This file lists the nodes, and the proxy learns
# the leader from them.

name    = "proxy1"
cluster = "example"

listener {
  address = "unix:///run/logproxy/logproxy.sock"
}

discovery "static" {
  nodes = ["node1.example.net:8400", "node2.example.net:8400", "node3.example.net:8400"]
}

upstream {
  tls {
    ca_file   = "/etc/logproxy/tls/ca.pem"
    cert_file = "/etc/logproxy/tls/proxy1.pem"
    key_file  = "/etc/logproxy/tls/proxy1-key.pem"
  }
}
