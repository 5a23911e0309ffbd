# Node 2 of three. The files of the three differ in name, addresses and
# certificate only. Start them in any order: with bootstrap_expect = 3 they wait
# for each other once, agree on the first configuration, and never do so again.

name    = "node2"
cluster = "example"

data_dir         = "/var/lib/logd/data"
bind_addr        = "0.0.0.0"
advertise_addr   = "node2.example.net" # a DNS name lets the address behind it change
bootstrap_expect = 3
retry_join       = ["node1.example.net:8401", "node2.example.net:8401", "node3.example.net:8401"]

gossip_key_file = "/etc/logd/gossip.key"

ports {
  rpc    = 8400 # gRPC and Raft, both mutual TLS
  gossip = 8401 # TCP and UDP
  admin  = 8402 # /metrics, /healthz, /readyz
}

tls {
  ca_file   = "/etc/logd/tls/ca.pem"
  cert_file = "/etc/logd/tls/node2.pem"
  key_file  = "/etc/logd/tls/node2-key.pem"
}

raft {
  # Also the election timeout and the leader's lease. On disks that sync in tens
  # of milliseconds, or over long distances, use "1s".
  heartbeat_timeout = "300ms"
}

log {
  segment_size    = "64MiB"
  cache_size      = "16MiB"
  max_record_size = "1020KiB" # includes key and headers; this is the highest allowed value
  reserve         = "1GiB"    # disk space to keep free; the node refuses produces below it
  scrub_rate      = "4MiB"    # bytes per second of background reads that look for damage; 0: off
}

# Retention deletes the oldest records first. Without this block the cluster keeps all
# records. Use the same values on every node: the leader deletes only what a majority would.
retain {
  age  = "168h"  # since the leader took a record; paused while clocks disagree
  size = "50GiB" # of segment files on the leader's disk
}
