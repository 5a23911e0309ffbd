# For the Deployment and the Nomad job beside this file: docs/ops/mirror.md.
mirror {
  from {
    addresses = ["a1.example.net:8400", "a2.example.net:8400", "a3.example.net:8400"]
    tls {
      ca_file   = "/secrets/source-ca.pem"
      cert_file = "/secrets/source-cert.pem"
      key_file  = "/secrets/source-key.pem"
    }
  }

  to {
    addresses = ["b1.example.net:8400", "b2.example.net:8400", "b3.example.net:8400"]
    tls {
      ca_file   = "/secrets/target-ca.pem"
      cert_file = "/secrets/target-cert.pem"
      key_file  = "/secrets/target-key.pem"
    }
  }

  admin_address = "0.0.0.0:8422"
}
