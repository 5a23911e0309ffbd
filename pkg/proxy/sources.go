package proxy

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/base/observe/series"
	"github.com/logd-io/logd/internal/process/named"
	"github.com/logd-io/logd/pkg/discovery"
	"github.com/logd-io/logd/pkg/discovery/dns"
	"github.com/logd-io/logd/pkg/discovery/serf"
	"github.com/logd-io/logd/pkg/discovery/static"
	"github.com/logd-io/logd/pkg/discovery/zk"
)

// sources returns the sources of the discovery blocks. There is at most one of each kind.
func (p *Proxy) sources(reg prometheus.Registerer) ([]discovery.Source, error) {
	failures := prometheus.NewCounterVec(prometheus.CounterOpts{
		Namespace: "logproxy", Name: "discovery_failures_total", Help: "Failed reads of a discovery source. The proxy keeps its last result.",
	}, []string{"source"})
	if err := series.Register(reg, failures); err != nil {
		return nil, err
	}
	var all []discovery.Source
	for _, d := range p.cfg.Sources() {
		s, err := p.source(d, failures.WithLabelValues(d.Kind).Inc)
		if err != nil {
			return nil, fmt.Errorf("discovery.%s: %w", d.Kind, err)
		}
		all = append(all, s)
	}
	return all, nil
}

func (p *Proxy) source(d config.Discovery, failed func()) (discovery.Source, error) {
	log := p.log.Named("discovery").Named(d.Kind)
	switch d.Kind {
	case "serf":
		return serf.New(p.gossip), nil
	case "static":
		return static.New(d.Nodes)
	case "dns":
		return dns.New(dns.Config{Name: d.Name, Port: d.Port, SRV: d.SRV, Interval: d.Interval, Resolver: &p.resolver, Logger: log, Failed: failed})
	case "zookeeper":
		serverset := named.Serverset(d.Serverset())
		serverset.Dial = p.names.DialContext
		return zk.New(serverset, zk.Options{Logger: log, Failed: failed})
	}
	return nil, fmt.Errorf("unknown source %q", d.Kind)
}
