package registrar

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/base/observe/errline"
	"github.com/logd-io/logd/internal/base/observe/events"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/pkg/discovery/zk"
)

const (
	recreatePause = time.Second // before the registrar recreates a member that was removed

	// A member that lasts for a whole session timeout proves that registration works.
	steadyAfter = zk.DefaultSessionTimeout
)

// Session is the part of a zk.Conn that a Registrar uses.
type Session interface {
	Add(ctx context.Context, path, prefix string, data []byte) (string, error)
	Exists(ctx context.Context, path string) (bool, <-chan struct{}, error)
	Get(ctx context.Context, path string) ([]byte, error)
	Remove(ctx context.Context, path string) error
	Lost() <-chan struct{}
	Err() error
	Close() error
}

// Config says what a Registrar registers, and where.
type Config struct {
	Dial    func(ctx context.Context) (Session, error)
	Path    string // the path of the serverset
	Address string // host:port that is registered

	Failed func()       // called for each failure; may be nil
	Logger hclog.Logger // nil: quiet
	Events *events.Log  // may be nil
}

// Registrar keeps one member registered.
type Registrar struct {
	cfg  Config
	data []byte // the content of the member's znode; never changed

	mu      sync.Mutex
	ready   bool        // guarded by mu
	changed wait.Signal // fires whenever ready changes; guarded by mu
	member  string      // path of the member, empty if there is none, as far as is known; guarded by mu

	// Used only by Run:
	stale   string         // the member of a lost session, still to be removed
	warned  bool           // a warning was logged that a stale member could not be removed
	failing bool           // a failure was logged, and no member has existed for steadyAfter since
	causes  errline.Causes // the causes of the failures since a member last reached the age steadyAfter
	backoff wait.Backoff
}

// New returns a Registrar for a process that is not ready yet.
func New(cfg Config) (*Registrar, error) {
	m, err := zk.NewMember(cfg.Address)
	if err != nil {
		return nil, err
	}
	data, err := m.Data()
	if err != nil {
		return nil, err
	}
	if cfg.Logger == nil {
		cfg.Logger = hclog.NewNullLogger()
	}
	if cfg.Failed == nil {
		cfg.Failed = func() {}
	}
	return &Registrar{cfg: cfg, data: data, backoff: wait.ServiceBackoff()}, nil
}

// SetReady tells the Registrar whether the process is ready. It does not block.
func (r *Registrar) SetReady(ready bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if ready != r.ready {
		r.ready = ready
		r.changed.Fire()
	}
}

// Member returns the path of the member, or "" while there is none.
func (r *Registrar) Member() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.member
}

// readiness returns whether the process is ready, and a channel that is closed when that changes.
func (r *Registrar) readiness() (bool, <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.ready, r.changed.Next()
}

func (r *Registrar) setMember(path string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.member = path
}

// Run keeps the member until ctx ends. Then it removes the member and returns context.Cause(ctx).
// Call it once.
func (r *Registrar) Run(ctx context.Context) error {
	for {
		ready, changed := r.readiness()
		if !ready {
			if err := wait.For(ctx, changed); err != nil {
				return err
			}
			continue
		}
		err := r.runSession(ctx)
		r.setMember("")
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err == nil:
			r.cfg.Logger.Info("the process is not ready, so it is no longer registered in ZooKeeper", "path", r.cfg.Path)
			r.cfg.Events.Addf("unregistered", events.Info, "", "is not ready, so it is no longer registered in ZooKeeper")
			continue
		}
		r.onFailure(err)
		if err := wait.Sleep(ctx, r.backoff.Next()); err != nil {
			return err
		}
	}
}

// onFailure counts a failure. It logs the first of each cause as a warning.
func (r *Registrar) onFailure(err error) {
	r.cfg.Failed()
	level := hclog.Debug
	if r.causes.Add(err) {
		level = hclog.Warn
		r.cfg.Events.Addf("unregistered", events.Warning, "", "cannot be registered in ZooKeeper: %v", err)
	}
	r.failing = true
	r.cfg.Logger.Log(level, "the process is not registered in ZooKeeper; trying again", "path", r.cfg.Path, "err", err)
}

// runSession opens a session and keeps the member registered in it. It returns nil when the process
// is no longer ready.
func (r *Registrar) runSession(ctx context.Context) (err error) {
	s, err := r.cfg.Dial(ctx)
	if err != nil {
		return err
	}
	// The end of the session removes the member, even if its creation succeeded without a response.
	defer s.Close()
	for {
		ready, changed := r.readiness()
		if !ready {
			return nil
		}
		member, err := s.Add(ctx, r.cfg.Path, zk.MemberPrefix, r.data)
		if err != nil {
			return err
		}
		r.onCreated(member)
		// The old member goes after the new one exists, so that the process stays listed throughout.
		if err := r.removeStale(ctx, s); err != nil {
			return err
		}
		err = r.watch(ctx, s, member, changed)
		switch {
		case errors.Is(err, errRemoved):
			r.setMember("")
			r.cfg.Logger.Warn("the process's member in ZooKeeper was removed; creating it again", "member", member)
			if err := wait.Sleep(ctx, recreatePause); err != nil {
				return err
			}
		case errors.Is(err, zk.ErrLost):
			// A lost session keeps its member until it times out, so the next session removes it.
			r.stale = member
			return err
		default:
			return err
		}
	}
}

// onCreated records a new member. After a failure, the member is logged only once it has existed for steadyAfter.
func (r *Registrar) onCreated(member string) {
	r.setMember(member)
	if !r.failing {
		r.logMember(member)
	}
}

// onSteady notes that the member has existed for steadyAfter.
func (r *Registrar) onSteady(member string) {
	r.backoff.Reset()
	if r.failing {
		r.failing = false
		r.causes = errline.Causes{}
		r.logMember(member)
	}
}

func (r *Registrar) logMember(member string) {
	r.cfg.Logger.Info("the process is registered in ZooKeeper", "member", member, "address", r.cfg.Address)
	r.cfg.Events.Addf("registered", events.Info, "", "is registered in ZooKeeper as %s", member)
}

// errRemoved means that the member was removed while its session is alive.
var errRemoved = errors.New("the member was removed")

// watch blocks while the member exists and the process is ready. It returns nil when the process is no longer ready,
// and errRemoved when the member was removed.
func (r *Registrar) watch(ctx context.Context, s Session, member string, changed <-chan struct{}) error {
	steady := time.NewTimer(steadyAfter)
	defer steady.Stop()
	for {
		exists, watchFired, err := s.Exists(ctx, member)
		switch {
		case err != nil:
			return err
		case !exists:
			return errRemoved
		}
		select {
		case <-steady.C:
			r.onSteady(member)
		case <-watchFired: // also fires when the session has ended
			select {
			case <-s.Lost():
				return s.Err()
			default:
			}
		case <-s.Lost():
			return s.Err()
		case <-changed:
			ready, next := r.readiness()
			if !ready {
				return nil
			}
			changed = next
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// removeStale removes the member of the previous session, if it still exists and has this process's data. The data is
// compared because, if the serverset was recreated, another process's member may have the same sequence number. A
// member that cannot be removed disappears when its session times out. removeStale fails only if the connection is lost
// or ctx ends.
func (r *Registrar) removeStale(ctx context.Context, s Session) error {
	if r.stale == "" || r.stale == r.Member() {
		r.stale = ""
		return nil
	}
	data, err := s.Get(ctx, r.stale)
	if err == nil && bytes.Equal(data, r.data) {
		err = s.Remove(ctx, r.stale)
	}
	switch {
	case err == nil:
		r.warned = false
	case errors.Is(err, zk.ErrNoNode):
	case ctx.Err() != nil, errors.Is(err, zk.ErrLost):
		return err
	default:
		level := hclog.Debug
		if !r.warned {
			level = hclog.Warn
		}
		r.warned = true
		r.cfg.Logger.Log(level, "the process's old member in ZooKeeper cannot be removed; it will go when its session times out", "member", r.stale, "err", err)
	}
	r.stale = ""
	return nil
}
