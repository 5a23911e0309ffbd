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

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/base/observe/series"
)

// Part is something that can be reloaded. Prepare does everything that can fail, and returns a function that applies
// the new state. That function is called at once or never.
type Part interface {
	Prepare() (apply func(), err error)
}

// Func adapts a function to the Part interface.
type Func func() (apply func(), err error)

// Prepare calls f.
func (f Func) Prepare() (apply func(), err error) { return f() }

// Settings returns the Part for a process's configuration. The part calls load, and compares the result with the running
// configuration by calling compare. It fails with a *config.RestartError if a changed setting needs a restart.
func Settings[C any](load func() (C, error), compare func(next C) (live, restart []string), apply func(next C, changed []string)) Part {
	return Func(func() (func(), error) {
		next, err := load()
		if err != nil {
			return nil, err
		}
		live, restart := compare(next)
		if len(restart) > 0 {
			return nil, &config.RestartError{Settings: restart}
		}
		return func() { apply(next, live) }, nil
	})
}

// Reloader reloads parts and exports the result as metrics. It is not safe for concurrent use.
type Reloader struct {
	logger                  hclog.Logger
	successful, successTime prometheus.Gauge
}

// New returns a Reloader and registers the metrics of program ("logd") with reg.
func New(program string, logger hclog.Logger, reg prometheus.Registerer) (*Reloader, error) {
	r := &Reloader{
		logger: logger,
		successful: prometheus.NewGauge(prometheus.GaugeOpts{
			Namespace: program, Subsystem: "config", Name: "last_reload_successful",
			Help: "0 if the last reload failed, otherwise 1.",
		}),
		successTime: prometheus.NewGauge(prometheus.GaugeOpts{
			Namespace: program, Subsystem: "config", Name: "last_reload_success_timestamp_seconds",
			Help: "Unix time of the start or the last successful reload.",
		}),
	}
	if err := series.Register(reg, r.successful, r.successTime); err != nil {
		return nil, err
	}
	r.succeeded()
	return r, nil
}

func (r *Reloader) succeeded() {
	r.successful.Set(1)
	r.successTime.SetToCurrentTime()
}

// All reloads the parts together. It logs the result.
func (r *Reloader) All(parts ...Part) error {
	began := time.Now()
	var applies []func()
	var errs []error
	// Prepare all parts before applying any, or a failure would leave a mix of old and new settings.
	for _, p := range parts {
		apply, err := p.Prepare()
		applies = append(applies, apply)
		errs = append(errs, err)
	}
	if err := errors.Join(errs...); err != nil {
		r.successful.Set(0)
		r.logger.Error("reload failed; nothing has changed", "err", err)
		return err
	}
	for _, apply := range applies {
		apply()
	}
	r.succeeded()
	r.logger.Info("reloaded", "took", time.Since(began))
	return nil
}
