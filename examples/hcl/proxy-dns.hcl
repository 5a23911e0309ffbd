# A sidecar that finds the nodes by a DNS name, such as that of a headless Service in
# Kubernetes. It takes no part in gossip. If the lookup fails, the proxy keeps the nodes
# that it knows.

name    = "proxy1"
cluster = "example"

listener {
  address = "unix:///run/logproxy/logproxy.sock"
}

discovery "dns" {
  name     = "logd.default.svc"
  port     = 8400
  interval = "10s" # the proxy does not see the TTL of DNS records

  # Or use SRV records, which include the ports:
  #
  #   name = "_rpc._tcp.logd.default.svc"
  #   srv  = true
}

upstream {
  tls {
    ca_file   = "/etc/logproxy/tls/ca.pem"
    cert_file = "/etc/logproxy/tls/proxy1.pem"
    key_file  = "/etc/logproxy/tls/proxy1-key.pem"
  }
}
