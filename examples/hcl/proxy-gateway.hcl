# A gateway: one proxy for many programs on other machines. Each program presents a
# certificate of role client, which names its principal. A policy on the nodes
# (examples/acl) must let this proxy act on their behalf: p, gateway, alice, impersonate.as.

name    = "gateway"
cluster = "example"

listener {
  address = "0.0.0.0:8410"

  # For HTTP clients without a certificate, and for web pages:
  #
  #   token_file = "/etc/logproxy/tokens"
  #   origins    = ["https://app.example.net"]

  tls {
    ca_file   = "/etc/logproxy/tls/ca.pem"
    cert_file = "/etc/logproxy/tls/gateway.pem" # with the names that clients dial: -dns gateway.example.net
    key_file  = "/etc/logproxy/tls/gateway-key.pem"
  }
}

gossip {
  address    = "0.0.0.0:8411"
  retry_join = ["node1.example.net:8401", "node2.example.net:8401", "node3.example.net:8401"]
  key_file   = "/etc/logproxy/gossip.key"
}

admin {
  address = "0.0.0.0:8412" # other machines get only /metrics, /healthz and /readyz
}

upstream {
  tls {
    ca_file   = "/etc/logproxy/tls/ca.pem"
    cert_file = "/etc/logproxy/tls/gateway.pem"
    key_file  = "/etc/logproxy/tls/gateway-key.pem"
  }
}

limits {
  produce_rate = "32MiB" # per second and client
}

drain_delay = "5s" # gives the load balancer time to notice that the proxy is stopping
