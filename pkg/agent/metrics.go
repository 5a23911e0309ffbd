package agent

import (
	"errors"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/telemetry"
)

// openMetrics registers the metrics that belong to no single component: calls to other nodes, the lag of those nodes as
// autopilot measures it, topics, cursors and queues.
func (a *Agent) openMetrics() (err error) {
	if a.calls, err = telemetry.ClientCalls(a.deps.Registry, nodev1.Node_ServiceDesc); err != nil {
		return err
	}
	a.consumers = &surveyor{catalog: a.replica.Topics(), activity: a.replica.Consumers().Activity, clock: a.deps.Clock}
	register := a.deps.Registry.Register
	if err := errors.Join(register(newPeerGauges(a)), register(newTopicMetrics(a)), register(newConsumerMetrics(a))); err != nil {
		return fmt.Errorf("register metrics: %w", err)
	}
	return nil
}

// descs are the metrics of a collector.
type descs []*prometheus.Desc

func (all *descs) add(name, help string, labels ...string) *prometheus.Desc {
	d := prometheus.NewDesc(name, help, labels, nil)
	*all = append(*all, d)
	return d
}

// Describe implements prometheus.Collector.
func (all *descs) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range *all {
		ch <- d
	}
}

// peerGauges reads its values at each scrape, so that a removed node leaves no stale series. The values of the label
// "peer" are the ids in the Raft configuration.
type peerGauges struct {
	descs
	a                     *Agent
	lag, contact, healthy *prometheus.Desc
	tolerance             *prometheus.Desc
}

func newPeerGauges(a *Agent) *peerGauges {
	g := &peerGauges{a: a}
	g.lag = g.add("logd_peer_lag_entries", "Entries that the server lacks, as of autopilot's last check. Leader only.", "peer")
	g.contact = g.add("logd_peer_contact_age_seconds", "Time since the server last heard from its leader, as of autopilot's last check. Leader only.", "peer")
	g.healthy = g.add("logd_peer_healthy", "1 if autopilot considers the server healthy. Leader only.", "peer")
	g.tolerance = g.add("logd_replica_failure_tolerance", "Voters that may fail before the cluster stops, as of autopilot's last check. Leader only.")
	return g
}

// Collect implements prometheus.Collector.
func (g *peerGauges) Collect(ch chan<- prometheus.Metric) {
	pilot := g.a.pilot
	if pilot == nil || !g.a.replica.View().IsLeader {
		return
	}
	st := pilot.State()
	if st == nil {
		return
	}
	ch <- prometheus.MustNewConstMetric(g.tolerance, prometheus.GaugeValue, float64(max(st.FailureTolerance, 0)))
	gauge := func(d *prometheus.Desc, v float64, id string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, id)
	}
	last := g.a.replica.Log().Last()
	for _, s := range st.Servers {
		if s.ID == g.a.id {
			continue
		}
		if s.LastIndex > 0 { // the server has answered
			gauge(g.lag, float64(last-min(last, s.LastIndex)), s.ID)
		}
		if s.LastContact >= 0 {
			gauge(g.contact, s.LastContact.Seconds(), s.ID)
		}
		healthy := 0.0
		if s.Healthy {
			healthy = 1
		}
		gauge(g.healthy, healthy, s.ID)
	}
}
