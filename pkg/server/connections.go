package server

import (
	"errors"
	"math"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/net/netlimit"
	"github.com/logd-io/logd/internal/observe/series"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// connections counts and limits the connections to the RPC port. Clients and proxies have separate limits, so that a
// client that leaks connections cannot lock out a proxy. One client may use at most half of the clients' limit, so
// that it cannot lock out all other clients. Nodes and admins are only counted.
type connections struct {
	unidentified *netlimit.PendingConns // connections that have not presented a certificate yet
	byRole       map[tlsconf.Role]*netlimit.Gate
	refused      *prometheus.CounterVec // by reason: client, proxy, unknown, handshake
}

func newConnections(b netlimit.Budget, reg prometheus.Registerer) (*connections, error) {
	half := (b.Kept + 1) / 2
	c := &connections{
		byRole: map[tlsconf.Role]*netlimit.Gate{
			tlsconf.RoleClient:  netlimit.NewFairGate(half, (half+1)/2),
			tlsconf.RoleProxy:   netlimit.NewGate(half), // sidecars may share a certificate
			tlsconf.RoleStorage: netlimit.NewGate(math.MaxInt),
			tlsconf.RoleAdmin:   netlimit.NewGate(math.MaxInt),
		},
		refused: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: "logd", Name: "connections_refused_total",
			Help: "Connections closed after a failed handshake, or at the limit for clients, proxies or unidentified callers.",
		}, []string{"why"}),
	}
	c.unidentified = netlimit.NewPendingConns(b.New, c.refused.WithLabelValues("unknown").Inc)
	for _, why := range []string{"client", "proxy", "handshake"} {
		c.refused.WithLabelValues(why)
	}
	if reg == nil {
		return c, nil
	}
	all := []prometheus.Collector{c.refused, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Namespace: "logd", Name: "connections_unknown", Help: "Open connections whose caller is not identified yet.",
	}, func() float64 { return float64(c.unidentified.Len()) })}
	for role, gate := range c.byRole {
		labels := prometheus.Labels{"role": string(role)}
		all = append(all, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Namespace: "logd", Name: "connections", Help: "Open connections, by the caller's role.", ConstLabels: labels,
		}, func() float64 { return float64(gate.Open()) }))
		if gate.Limit() < math.MaxInt {
			all = append(all, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
				Namespace: "logd", Name: "connections_limit", Help: "Limit of open connections for the role.", ConstLabels: labels,
			}, func() float64 { return float64(gate.Limit()) }))
		}
	}
	if err := series.Register(reg, all...); err != nil {
		return nil, err
	}
	return c, nil
}

// keep lets a connection stay open indefinitely, once its caller is identified.
func (c *connections) keep(conn *netlimit.Conn, id tlsconf.Identity) error {
	err := conn.KeepFor(c.byRole[id.Role], id.Name)
	var full *netlimit.FullError
	if errors.As(err, &full) {
		c.refused.WithLabelValues(string(id.Role)).Inc()
	}
	return err
}
