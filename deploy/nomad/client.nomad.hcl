# Add these settings to every Nomad client that may run these jobs.
client {
  enabled = true

  # The default of 30s would cut a drain short: the jobs ask for more.
  max_kill_timeout = "2m"

  # Empty, and writable by uid 65532. Declare it only on the three hosts of the nodes:
  # Nomad could otherwise move a node away from its data.
  host_volume "logd-data" {
    path = "/var/lib/logd"
  }
}
