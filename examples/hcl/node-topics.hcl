# A node whose operator decides which topics exist. Without these blocks, any
# client that may write to a name creates the topic with its first record.

name    = "node1" # the name in the certificate: spiffe://example/storage/node1
cluster = "example"

data_dir         = "/var/lib/logd/data"
bind_addr        = "127.0.0.1"
bootstrap_expect = 1

gossip_key_file = "/etc/logd/gossip.key"

tls {
  ca_file   = "/etc/logd/tls/ca.pem"
  cert_file = "/etc/logd/tls/node1.pem"
  key_file  = "/etc/logd/tls/node1-key.pem"
}

retain {
  age = "72h" # for every topic without an age of its own
}

topics {
  create  = false # a misspelt name is an error, not a new topic
  max     = 100
  metrics = ["orders", "audit"]
}

topic "orders" {}

# All topics share the files of one log, so the disk needs room for a week of all of them.
topic "audit" {
  retain_age = "168h"
}
