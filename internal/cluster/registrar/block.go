package registrar

import (
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/base/observe/events"
	"github.com/logd-io/logd/internal/process/named"
	"github.com/logd-io/logd/pkg/discovery/zk"
)

// Process describes the node or proxy whose configuration has the "register" blocks.
type Process struct {
	Program    string                 // the prefix of its metrics
	Address    func() (string, error) // returns the host:port to register
	Dial       func(ctx context.Context, network, address string) (net.Conn, error)
	Registerer prometheus.Registerer
	Logger     hclog.Logger
	Events     *events.Log
}

// Open returns the Registrar for the validated "register" blocks, or nil if there is no block. It registers the metrics
// in both cases.
func Open(blocks []config.Register, p Process) (r *Registrar, _ error) {
	failures := prometheus.NewCounter(prometheus.CounterOpts{
		Namespace: p.Program, Name: "registration_failures_total", Help: "Times the process could not be registered in ZooKeeper, or lost its session.",
	})
	for _, c := range blocks { // Validate allows at most one, for ZooKeeper
		address, err := p.Address()
		if err != nil {
			return nil, err
		}
		zkConfig := named.Serverset(c)
		zkConfig.Dial = p.Dial
		dialer := &zk.Dialer{Config: zkConfig}
		r, err = New(Config{
			Dial: func(ctx context.Context) (Session, error) { return dialer.Dial(ctx) },
			Path: c.Path, Address: address, Failed: failures.Inc, Logger: p.Logger, Events: p.Events,
		})
		if err := errors.Join(zkConfig.Check(), err); err != nil {
			return nil, fmt.Errorf("register.%s: %w", c.Kind, err)
		}
	}
	registered := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Namespace: p.Program, Name: "registered", Help: "1 while the process is registered in ZooKeeper, otherwise 0.",
	}, r.gauge)
	return r, errors.Join(p.Registerer.Register(failures), p.Registerer.Register(registered))
}

// gauge returns 1 while the process is registered, and 0 otherwise. r may be nil.
func (r *Registrar) gauge() float64 {
	if r == nil || r.Member() == "" {
		return 0
	}
	return 1
}

// CheckFiles returns the problems of the files that the blocks name. A process can serve without these files,
// but a check of the configuration should still report them.
func CheckFiles(blocks []config.Register) (found config.Findings) {
	for _, r := range blocks {
		found = append(found, named.ServersetFiles("register."+r.Kind, r)...)
	}
	return found
}
