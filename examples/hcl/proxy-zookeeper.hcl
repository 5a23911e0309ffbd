# A sidecar that finds the nodes in ZooKeeper. It reads the members below path in Finagle's
# serverset format. Nodes with register "zookeeper" write them, and so can other programs.
# The proxy takes no part in gossip. If ZooKeeper fails, the proxy keeps the nodes that it
# knows.

name    = "proxy1"
cluster = "example"

listener {
  address = "unix:///run/logproxy/logproxy.sock"
}

discovery "zookeeper" {
  servers = ["zk1.example.net:2181", "zk2.example.net:2181", "zk3.example.net:2181"]
  path    = "/discovery/prod/logd"

  # Add these settings for a path with restricted read access, and for TLS, which ZooKeeper
  # serves on a separate port (secureClientPort):
  #
  #   user          = "logproxy"
  #   password_file = "/etc/logproxy/zookeeper.password"
  #
  #   tls {
  #     ca_file   = "/etc/logproxy/zookeeper/ca.pem"
  #     cert_file = "/etc/logproxy/zookeeper/proxy1.pem"
  #     key_file  = "/etc/logproxy/zookeeper/proxy1-key.pem"
  #   }
}

upstream {
  tls {
    ca_file   = "/etc/logproxy/tls/ca.pem"
    cert_file = "/etc/logproxy/tls/proxy1.pem"
    key_file  = "/etc/logproxy/tls/proxy1-key.pem"
  }
}
