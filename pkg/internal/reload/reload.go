// Package reload changes the configuration of a running process, completely or not at all.
//
// Invariant: if parts are reloaded together, either all of them use the new state or none does. A
// part may also change on its own in between, as certificates do when their files change.
//
// The agent and the proxy use it after SIGHUP and after a request to reload.
package reload

import (
	"errors"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/pkg/internal/series"
)

// Part is something that can be reloaded. Prepare does everything that can fail, and returns a function that applies
// the new state. That function is called at once or never.
type Part interface {
	Prepare() (use func(), err error)
}

// Func adapts a function to the Part interface.
type Func func() (use func(), err error)

// Prepare calls f.
func (f Func) Prepare() (use func(), err error) { return f() }

// Reloader reloads parts and exports the result as metrics. It is not safe for concurrent use.
type Reloader struct {
	logger hclog.Logger
	ok, at prometheus.Gauge
}

// New returns a Reloader and registers the metrics of program ("logd") with reg.
func New(program string, logger hclog.Logger, reg prometheus.Registerer) (*Reloader, error) {
	r := &Reloader{
		logger: logger,
		ok: prometheus.NewGauge(prometheus.GaugeOpts{
			Namespace: program, Subsystem: "config", Name: "last_reload_successful",
			Help: "0 if the last reload failed, otherwise 1.",
		}),
		at: prometheus.NewGauge(prometheus.GaugeOpts{
			Namespace: program, Subsystem: "config", Name: "last_reload_success_timestamp_seconds",
			Help: "Unix time of the start or the last successful reload.",
		}),
	}
	if err := series.Register(reg, r.ok, r.at); err != nil {
		return nil, err
	}
	r.succeeded()
	return r, nil
}

func (r *Reloader) succeeded() {
	r.ok.Set(1)
	r.at.SetToCurrentTime()
}

// All reloads the parts together. It logs the result.
func (r *Reloader) All(parts ...Part) error {
	began := time.Now()
	var uses []func()
	var errs []error
	for _, p := range parts {
		use, err := p.Prepare()
		uses, errs = append(uses, use), append(errs, err)
	}
	if err := errors.Join(errs...); err != nil {
		r.ok.Set(0)
		r.logger.Error("reload failed; nothing has changed", "err", err)
		return err
	}
	for _, use := range uses {
		use()
	}
	r.succeeded()
	r.logger.Info("reloaded", "took", time.Since(began))
	return nil
}
