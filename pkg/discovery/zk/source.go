package zk

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/base/observe/errline"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/pkg/discovery"
)

const (
	maxMembers    = 1024                  // how many members of a set are read
	debounceDelay = 50 * time.Millisecond // changes within this time are read together
	pollInterval  = time.Minute           // polling interval for changes that no watch reports: a member's new data

	// A session that lasts for a whole session timeout proves that reading works.
	steadyAfter = DefaultSessionTimeout
)

// session is the part of a Conn that the source uses.
type session interface {
	Children(ctx context.Context, path string, f func(name string)) (<-chan struct{}, error)
	Get(ctx context.Context, path string) ([]byte, error)
	Lost() <-chan struct{}
	Err() error
	Close() error
}

// Options says where a Source reports failures. The zero value is valid.
type Options struct {
	Logger hclog.Logger // nil: quiet
	Failed func()       // called for each failure; may be nil
}

// Source follows the members of a serverset.
type Source struct {
	path string
	dial func(ctx context.Context) (session, error)
	log  hclog.Logger
	fail func()
}

// New returns a Source. It fails if cfg.Check does.
func New(cfg Config, opt Options) (*Source, error) {
	if err := cfg.Check(); err != nil {
		return nil, err
	}
	dialer := &Dialer{Config: cfg}
	return newSource(cfg.Path, opt, func(ctx context.Context) (session, error) { return dialer.Dial(ctx) }), nil
}

func newSource(path string, opt Options, dial func(context.Context) (session, error)) *Source {
	s := &Source{path: path, dial: dial, log: opt.Logger, fail: opt.Failed}
	if s.log == nil {
		s.log = hclog.NewNullLogger()
	}
	if s.fail == nil {
		s.fail = func() {}
	}
	return s
}

// runState is the state of one call of Run.
type runState struct {
	*Source
	sender  *discovery.Sender
	skipped map[string]string // the members that were skipped, and why
	state   string            // the state that was logged last
	failing bool              // a failure was logged, and no session has lasted for steadyAfter since
	causes  errline.Causes    // the causes of the failures since a session last reached steadyAfter
	backoff wait.Backoff
}

// Run implements discovery.Source. It sends nothing while no live member is known: an empty set
// is of no use, and an empty serverset usually means that the sessions of its members have ended.
func (s *Source) Run(ctx context.Context, up chan<- []discovery.Node) error {
	r := &runState{Source: s, sender: discovery.NewSender(up), skipped: map[string]string{}, backoff: wait.ServiceBackoff()}
	for {
		err := r.runSession(ctx)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		r.fail()
		if r.causes.Add(err) {
			r.failing = false
			r.state = ""
		}
		r.logState(hclog.Warn, "the nodes cannot be read from ZooKeeper; the known ones stay in use", err.Error())
		r.failing = true
		if err := wait.Sleep(ctx, r.backoff.Next()); err != nil {
			return err
		}
	}
}

// logState logs a new state at the given level, and a repeated one at debug level. After a failure (r.failing), it
// logs every state at debug level until a session has lasted for steadyAfter.
func (r *runState) logState(level hclog.Level, state, reason string) {
	if level != hclog.Warn {
		reason = ""
	}
	if r.failing || state == r.state {
		level = hclog.Debug
	} else {
		r.state = state
	}
	args := []any{"path", r.path}
	if reason != "" {
		args = append(args, "err", reason)
	}
	r.log.Log(level, state, args...)
}

// runSession opens a session and follows the set until the session ends.
func (r *runState) runSession(ctx context.Context) error {
	s, err := r.dial(ctx)
	if err != nil {
		return err
	}
	defer s.Close()
	poll := time.NewTimer(pollInterval)
	defer poll.Stop()
	steady := time.NewTimer(steadyAfter)
	defer steady.Stop()
	for {
		set, changed, err := r.read(ctx, s)
		if err != nil {
			return err
		}
		if err := r.sender.SendIfChanged(ctx, set); err != nil {
			return err
		}
		poll.Reset(pollInterval)
		select {
		case <-steady.C:
			// Only a session that lasts resets the backoff, or a server that drops each one would be flooded.
			r.backoff.Reset()
			r.failing = false
			r.causes = errline.Causes{} // from now on, states are logged again
		case <-changed:
			err = wait.Sleep(ctx, debounceDelay)
		case <-poll.C:
		case <-s.Lost():
			err = s.Err()
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
		if err != nil {
			return err
		}
	}
}

// read returns the live members, and a channel that is closed when they may have changed.
func (r *runState) read(ctx context.Context, s session) (set []discovery.Node, changed <-chan struct{}, err error) {
	var names []string
	unread := 0
	changed, err = s.Children(ctx, r.path, func(name string) {
		switch {
		case !strings.HasPrefix(name, MemberPrefix):
		case len(names) == maxMembers:
			unread++
		default:
			names = append(names, name)
		}
	})
	switch {
	case errors.Is(err, ErrNoNode):
		r.logState(hclog.Info, "the path does not exist in ZooKeeper yet; waiting for it", "")
		return nil, changed, nil
	case err != nil:
		return nil, nil, fmt.Errorf("list %s: %w", r.path, err)
	}
	skipped := map[string]string{}
	for _, name := range names {
		data, err := s.Get(ctx, r.path+"/"+name)
		var m Member
		switch {
		case errors.Is(err, ErrNoNode):
			continue // it was removed in between
		case isAboutMember(err):
		case err != nil:
			// A partial set would make the proxy forget nodes that still exist.
			return nil, nil, fmt.Errorf("read %s/%s: %w", r.path, name, err)
		default:
			m, err = ParseMember(data)
		}
		switch {
		case err != nil:
			skipped[name] = err.Error()
		case m.Status == Alive:
			addr, _ := m.Addr() // ParseMember has checked it
			set = append(set, discovery.Node{RPCAddr: addr})
		}
	}
	for name, reason := range skipped {
		if r.skipped[name] == "" {
			r.log.Warn("a member in ZooKeeper is skipped", "path", r.path, "member", name, "err", reason)
		}
	}
	r.skipped = skipped
	set = discovery.Set(set)
	switch {
	case unread > 0:
		r.logState(hclog.Warn, "ZooKeeper has too many members; the proxy reads only some", fmt.Sprintf("%d members, of which %d are read", len(names)+unread, maxMembers))
	case len(set) == 0:
		r.logState(hclog.Info, "ZooKeeper has no live member; the known nodes stay in use", "")
	default:
		r.logState(hclog.Info, "the nodes are read from ZooKeeper", "")
	}
	return set, changed, nil
}

// isAboutMember returns whether err is about one member. All other errors are about the session
// or the connection.
func isAboutMember(err error) bool {
	var response *ServerError
	return errors.Is(err, ErrTooLarge) || errors.As(err, &response) && !response.isAboutSession()
}
