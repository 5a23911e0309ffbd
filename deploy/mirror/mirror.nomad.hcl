# nomad job run -var image=<registry>/logd:<tag> mirror.nomad.hcl
#
# Put your nodes into mirror.hcl, and the six items that the templates name into the
# Nomad variable nomad/jobs/logd-mirror. Stop the job after a promotion.

variable "image" {
  type        = string
  description = "The image made from deploy/docker/Dockerfile."
}

job "logd-mirror" {
  group "mirror" {
    network {
      mode = "host"
      port "admin" { static = 8422 }
    }

    service {
      name     = "logd-mirror"
      provider = "nomad"
      port     = "admin"

      # Not /readyz: a first copy may take longer than a deployment.
      check {
        name     = "alive"
        type     = "http"
        path     = "/healthz"
        interval = "10s"
        timeout  = "5s"
      }
    }

    # After the last attempt, Nomad waits for the rest of the interval, so keep that short.
    restart {
      attempts = 10
      interval = "15s"
      delay    = "1s"
      mode     = "delay"
    }

    task "mirror" {
      driver = "docker"
      user   = "65532:65532"

      config {
        image           = var.image
        network_mode    = "host"
        command         = "logd"
        args            = ["mirror", "-config", "/local/mirror.hcl"]
        readonly_rootfs = true
        cap_drop        = ["all"]
        security_opt    = ["no-new-privileges"]
      }

      env {
        GOMEMLIMIT = "230MiB" # nine tenths of memory
      }

      template {
        destination = "local/mirror.hcl"
        data        = file("mirror.hcl")
      }

      template {
        destination = "secrets/source-ca.pem"
        perms       = "0600"
        uid         = 65532
        data        = "{{ with nomadVar \"nomad/jobs/logd-mirror\" }}{{ .source_ca }}{{ end }}"
      }

      template {
        destination = "secrets/source-cert.pem"
        perms       = "0600"
        uid         = 65532
        data        = "{{ with nomadVar \"nomad/jobs/logd-mirror\" }}{{ .source_cert }}{{ end }}"
      }

      template {
        destination = "secrets/source-key.pem"
        perms       = "0600"
        uid         = 65532
        data        = "{{ with nomadVar \"nomad/jobs/logd-mirror\" }}{{ .source_key }}{{ end }}"
      }

      template {
        destination = "secrets/target-ca.pem"
        perms       = "0600"
        uid         = 65532
        data        = "{{ with nomadVar \"nomad/jobs/logd-mirror\" }}{{ .target_ca }}{{ end }}"
      }

      template {
        destination = "secrets/target-cert.pem"
        perms       = "0600"
        uid         = 65532
        data        = "{{ with nomadVar \"nomad/jobs/logd-mirror\" }}{{ .target_cert }}{{ end }}"
      }

      template {
        destination = "secrets/target-key.pem"
        perms       = "0600"
        uid         = 65532
        data        = "{{ with nomadVar \"nomad/jobs/logd-mirror\" }}{{ .target_key }}{{ end }}"
      }

      resources {
        cpu    = 200
        memory = 256
      }
    }
  }
}
