// Package monitoring generates the Prometheus rules in deploy/prometheus and the Grafana dashboards in
// deploy/grafana. They are Go values here, so that a test can check every metric and label in them against
// docs/ops/metrics.md, and every alert against docs/ops/monitoring.md. `make gen` writes the files.
// Nothing that ships imports this package.
package monitoring
