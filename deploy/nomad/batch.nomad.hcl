# A batch job that reads the existing records and exits. Nomad then stops the sidecar, and
# the job completes.
#
#   nomad job run -var image=<registry>/logd:<tag> batch.nomad.hcl
#
# The Nomad variable nomad/jobs/export holds the certificate, the key and the CA.
# docs/ops/nomad.md shows how to set it.

variable "image" {
  type        = string
  description = "The image made from deploy/docker/Dockerfile."
}

variable "kafka" {
  type        = bool
  default     = false
  description = "Whether the proxy serves Kafka's clients on 127.0.0.1:9092."
}

job "export" {
  type = "batch"

  group "export" {
    # The group's tasks share a loopback interface, separate from the host's.
    network {
      mode = "bridge"
    }

    restart {
      attempts = 3
      interval = "10m"
      delay    = "5s"
      mode     = "fail"
    }

    reschedule {
      attempts  = 3
      interval  = "1h"
      unlimited = false
    }

    task "logproxy" {
      driver = "docker"
      user   = "65532:65532"

      # Runs before the program, and is stopped after it.
      lifecycle {
        hook    = "prestart"
        sidecar = true
      }

      # The proxy cannot start while Nomad lists no node. The task "wait" limits how long it tries.
      restart {
        attempts = 10
        interval = "15s"
        delay    = "1s"
        mode     = "delay"
      }

      # SIGTERM starts a drain, so kill_timeout is longer than drain_timeout.
      kill_signal  = "SIGTERM"
      kill_timeout = "45s"

      config {
        image           = var.image
        command         = "logproxy"
        args            = ["agent", "-config", "/local/logproxy.hcl"]
        readonly_rootfs = true
        cap_drop        = ["all"]
        security_opt    = ["no-new-privileges"]
      }

      env {
        LOGPROXY_ZONE         = "${node.datacenter}"
        LOGPROXY_KAFKA_LISTEN = var.kafka ? "127.0.0.1:9092" : ""
      }

      # The list of nodes changes whenever one restarts. The proxy needs it only to start, and
      # then learns of changes from the nodes.
      template {
        destination = "local/logproxy.hcl"
        data        = file("batch.hcl.tmpl")
        change_mode = "noop"
      }

      # The proxy notices new certificates by itself. A reload would refuse a changed list of nodes.
      template {
        destination = "secrets/ca.pem"
        perms       = "0644"
        change_mode = "noop"
        data        = <<-EOT
          {{- with nomadVar "nomad/jobs/export" }}{{ .ca }}{{ end }}
        EOT
      }

      template {
        destination = "secrets/proxy-key.pem"
        perms       = "0600"
        uid         = 65532
        gid         = 65532
        change_mode = "noop"
        data        = <<-EOT
          {{- with nomadVar "nomad/jobs/export" }}{{ .key }}{{ end }}
        EOT
      }

      template {
        destination = "secrets/proxy.pem"
        perms       = "0644"
        change_mode = "noop"
        data        = <<-EOT
          {{- with nomadVar "nomad/jobs/export" }}{{ .cert }}{{ end }}
        EOT
      }

      resources {
        cpu    = 200
        memory = 256
      }
    }

    # This task delays the program until the log is usable, because a running sidecar may
    # not be ready yet.
    task "wait" {
      driver = "docker"
      user   = "65532:65532"

      lifecycle {
        hook    = "prestart"
        sidecar = false
      }

      config {
        image           = var.image
        command         = "logproxy"
        args            = ["wait", "-timeout", "5m"]
        readonly_rootfs = true
        cap_drop        = ["all"]
        security_opt    = ["no-new-privileges"]
      }

      resources {
        cpu    = 50
        memory = 32
      }
    }

    # Replace this task with your program. It talks to 127.0.0.1:8410 and needs no logd code.
    task "export" {
      driver = "docker"
      user   = "65532:65532"
      leader = true # when it ends, the sidecar is stopped and the job is complete

      kill_signal  = "SIGTERM"
      kill_timeout = "30s"

      config {
        image           = var.image
        command         = "logd"
        args            = ["consume", "-from", "earliest", "-format", "json"]
        readonly_rootfs = true
        cap_drop        = ["all"]
        security_opt    = ["no-new-privileges"]
      }

      resources {
        cpu    = 100
        memory = 64
      }
    }
  }
}
