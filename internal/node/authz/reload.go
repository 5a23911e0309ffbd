package authz

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/base/wait"
)

// Options says what Open reads and where it reports.
type Options struct {
	Files      Files                 // without a policy, only roles decide
	Logger     hclog.Logger          // nil: quiet
	Registerer prometheus.Registerer // nil: no metrics

	ConsumerNames ConsumerNames // needs a policy
	// HoldsPatterns returns whether the built-in model still ignores principals that end in *. It must not block. nil: it does not.
	HoldsPatterns func() bool
}

// Open reads the files and returns an Authorizer that applies them.
func Open(o Options) (*Authorizer, error) {
	if o.Logger == nil {
		o.Logger = hclog.NewNullLogger()
	}
	a := &Authorizer{files: o.Files, logger: o.Logger, metrics: newMetrics(o.Registerer), holdsPatterns: o.HoldsPatterns}
	first := &version{names: o.ConsumerNames, superseded: make(chan struct{})}
	if o.Files.Policy == "" {
		a.logger.Warn("there is no acl block: every certificate of role client may produce and consume, every one of role admin may do everything")
	} else {
		src, err := o.Files.read()
		if err != nil {
			return nil, err
		}
		first.policy, err = a.compile(src)
		if err != nil {
			return nil, err
		}
		a.loaded, a.seen = src, src
		a.warnIfWritable()
	}
	a.current.Store(first)
	if o.Registerer != nil {
		o.Registerer.MustRegister(missingRulesGauge(a))
	}
	return a, nil
}

// warnIfWritable warns about acl files that users other than the owner may write, since these files decide all
// rights.
func (a *Authorizer) warnIfWritable() {
	for _, path := range []string{a.files.Policy, a.files.Model} {
		if info, err := os.Stat(path); path != "" && err == nil && info.Mode().Perm()&0o022 != 0 {
			a.logger.Warn("users other than its owner may write an acl file; run chmod go-w on it", "file", path, "mode", info.Mode().Perm())
		}
	}
}

func (a *Authorizer) compile(src sources) (*policy, error) {
	p, err := a.files.compile(src)
	if err != nil {
		return nil, err
	}
	if isHeld := a.holdsPatterns; isHeld != nil {
		if err := errors.Join(p.holdPatterns(isHeld), p.managers.holdPatterns(isHeld), p.owners.holdPatterns(isHeld)); err != nil {
			return nil, err
		}
	}
	p.onError = func(err error) {
		a.metrics.errors.Inc()
		a.logger.Error("the acl failed to decide about a call, so the call is refused", "err", err)
	}
	return p, nil
}

// pollInterval is the time between two checks of the files. Reading them costs almost nothing and works
// everywhere, also with symlinks that are swapped, as Kubernetes mounts them.
const pollInterval = time.Second

// Run puts changed files in force until ctx ends. It waits until two checks in a row find the same content, so that it
// does not load a file that is still being written.
func (a *Authorizer) Run(ctx context.Context) error {
	if a.files.Policy == "" {
		<-ctx.Done()
		return nil
	}
	tick := wait.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			a.poll()
		case <-ctx.Done():
			return nil
		}
	}
}

// Reload puts the current files in force. If that fails, the old rules stay. Without files it
// does nothing.
func (a *Authorizer) Reload() error {
	activate, err := a.Prepare()
	if err == nil {
		activate()
	}
	return err
}

// Prepare is the part of Reload that can fail. It logs the failure. The returned function puts the files in force.
func (a *Authorizer) Prepare() (activate func(), err error) { return a.PrepareWith(a.ConsumerNames()) }

// PrepareWith is Prepare with another value of ConsumerNames. The files and the value take effect in one step: in between,
// a stream could end that both the old and the new configuration allow.
func (a *Authorizer) PrepareWith(names ConsumerNames) (activate func(), err error) {
	if a.files.Policy == "" {
		return func() {}, nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	src, p, err := a.read()
	a.seen = src
	if err != nil {
		return nil, a.reportLoadFailure(src, err)
	}
	return func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.activate(src, p, names)
	}, nil
}

// poll loads the files if they differ from those in force. If they have changed since the last check, it leaves them
// for the next one. Content that fails to load is tried and reported only once.
func (a *Authorizer) poll() {
	a.mu.Lock()
	defer a.mu.Unlock()
	src, err := a.files.read()
	unchanged := src == a.seen
	a.seen = src
	switch {
	case src == a.loaded:
		a.failed = nil
		a.metrics.failing.Set(0)
		return
	case !unchanged:
		// A half-written policy may load, and would end the streams of the principals in its missing lines.
		return
	case a.failed != nil && src == *a.failed:
		return
	}
	var p *policy
	if err == nil {
		p, err = a.compile(src)
	}
	if err != nil {
		_ = a.reportLoadFailure(src, err) // reportLoadFailure logs the error
		return
	}
	a.activate(src, p, a.ConsumerNames())
}

func (a *Authorizer) read() (sources, *policy, error) {
	src, err := a.files.read()
	if err != nil {
		return src, nil, err
	}
	p, err := a.compile(src)
	return src, p, err
}

func (a *Authorizer) reportLoadFailure(src sources, err error) error {
	a.failed = &src
	a.metrics.failing.Set(1)
	a.metrics.reloaded("failed")
	a.logger.Error("the acl files do not load; the rules stay as they were", "err", err)
	var fe *FileError
	if errors.As(err, &fe) {
		return fe
	}
	return err
}

func (a *Authorizer) activate(src sources, p *policy, names ConsumerNames) {
	a.loaded = src
	a.failed = nil
	a.metrics.failing.Set(0)
	a.metrics.reloaded("ok")
	a.supersede(&version{policy: p, names: names, bans: a.current.Load().bans, superseded: make(chan struct{})})
	a.warnIfWritable()
	a.logger.Info("new acl files are in force", "policy", a.files.Policy, "model", a.files.Model, "consumer_names", a.ConsumerNames(), "digest", a.Digest())
}

// supersede puts a version in force. mu is held.
func (a *Authorizer) supersede(next *version) {
	a.inheritMissing(next)
	// Put the new rules in force first, and then close the channel. A stream that sees it closed
	// will find the new rules.
	old := a.current.Swap(next)
	close(old.superseded)
}
