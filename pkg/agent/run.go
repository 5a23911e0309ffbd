package agent

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/internal/replica"
)

// ErrClosed is returned by Run if Close ended it.
var ErrClosed = errors.New("the agent was closed")

// Run serves until ctx ends. Then it drains: it transfers leadership, gives calls up to
// drain_timeout to finish, and returns nil. It returns an error earlier if an essential part
// fails. After a replica.FatalError, this process must not touch the data directory again.
func (a *Agent) Run(ctx context.Context) error {
	// Cancelling the context life stops all parts at once. Its cause distinguishes a failure from a requested stop.
	life, end := context.WithCancelCause(context.WithoutCancel(ctx))
	defer end(nil)
	a.mu.Lock()
	if a.closed || a.ended != nil {
		a.mu.Unlock()
		return ErrClosed
	}
	a.cancel = func() { end(ErrClosed) }
	ended := make(chan struct{})
	a.ended = ended
	a.mu.Unlock()
	defer close(ended)

	g, life := errgroup.WithContext(life)
	fatal := make(chan error, 1) // capacity 1: only the first error of g gets there
	startPart := func(name string, run func(context.Context) error) {
		g.Go(func() error {
			err := run(life)
			if life.Err() != nil {
				return nil //nolint:nilerr // the part was cancelled
			}
			if err == nil {
				// Without an error, the node would keep running with a part missing.
				err = errors.New("stopped unexpectedly")
			}
			err = fmt.Errorf("%s: %w", name, err)
			if f := (*replica.FatalError)(nil); errors.As(err, &f) {
				fatal <- err
			}
			return err
		})
	}
	// Claim before the RPC server starts, or a copy that starts now could find this process the weaker one.
	a.duplicates.Claim()
	// The parts that use the node's id begin once Settle has found that the id belongs to this
	// process.
	settled := make(chan struct{})
	startWhenSettled := func(name string, run func(context.Context) error) {
		startPart(name, func(life context.Context) error {
			select {
			case <-settled:
				return run(life)
			case <-life.Done():
				return nil
			}
		})
	}
	startPart("identity", func(life context.Context) error {
		if err := a.duplicates.Settle(life); err != nil {
			return err
		}
		close(settled)
		<-life.Done()
		return nil
	})
	startWhenSettled("replica", a.replica.Run)             // the replicated log
	startWhenSettled("gossip", a.gossip.Run)               // finds the other members
	startPart("admin server", a.admin.Run)                 // serves probes and metrics
	startPart("observer", a.observer.Run)                  // collects events for the admin page
	context.AfterFunc(life, func() { _ = a.page.Close() }) // otherwise its streams delay the end of the admin server
	startPart("data_dir", a.dir.Watch)                     // ends the node if its directory is replaced
	startPart("certificates", a.certs.Run)                 // reloads them when their files change
	startWhenSettled("autopilot", a.autopilot.Run)         // promotes and removes servers
	startPart("acl", a.authz.Run)                          // reloads the policy when its files change
	startPart("revocations", a.revoked.Run)                // reloads revoked_file when it changes
	startWhenSettled("acl digests", a.drift.Run)           // compares the policy with those of the other nodes
	startWhenSettled("membership", a.roster.Sync)          // saves addresses and updates tags
	startWhenSettled("disk tag", func(ctx context.Context) error { return a.roster.AnnounceDisk(ctx, a.replica.IsDiskLow) })
	startWhenSettled("gossip cleanup", a.roster.ForgetRemoved) // forgets removed nodes
	startWhenSettled("cluster", a.joiner.Run)                  // begins or joins a cluster
	startWhenSettled("topic blocks", a.policy.Run)             // creates the declared topics
	startPart("table of topics", a.table.Run)                  // lists topics for the page
	startPart("surveyor", a.surveyor.Run)                      // measures consumers for metrics and the page
	if a.registrar != nil {
		startPart("readiness", func(life context.Context) error { return a.readiness.Report(life, a.registrar.SetReady) })
		startPart("registrar", a.registrar.Run) // registers this node in ZooKeeper
	}
	startPart("RPC server", func(life context.Context) error {
		return a.serve(ctx, life, func() { end(nil) })
	})
	err := waitAll(g.Wait, fatal)
	switch cause := context.Cause(life); {
	case err != nil:
		a.duplicates.NoteConflict(err)
		return err
	case errors.Is(cause, ErrClosed):
		return ErrClosed
	}
	return nil
}

// fatalWait is how long a node waits for its parts after a fatal fault.
const fatalWait = 5 * time.Second

// waitAll blocks until all parts have ended. After a fatal fault it waits for at most fatalWait:
// a disk that hangs may block any part, and the process has to end.
func waitAll(wait func() error, fatal <-chan error) error {
	ended := make(chan error, 1) // capacity 1: the goroutine ends even after waitAll has returned
	go func() { ended <- wait() }()
	select {
	case err := <-ended:
		return err
	case err := <-fatal:
		timer := time.NewTimer(fatalWait)
		defer timer.Stop()
		select {
		case <-ended: //nolint:errcheck // the fatal error is more informative
		case <-timer.C:
		}
		return err
	}
}

// serve handles calls until the context life is cancelled. If ctx is cancelled first, serve drains the server and then
// calls the function end.
func (a *Agent) serve(ctx, life context.Context, end func()) error {
	served := make(chan error, 1) // capacity 1: the goroutine never blocks
	go func() { served <- a.server.Serve(a.listener) }()
	select {
	case err := <-served:
		return err
	case <-life.Done():
		return errors.Join(a.server.Close(), <-served)
	case <-ctx.Done():
	}
	a.logger.Info("draining", "node", a.id, "timeout", a.cfg.DrainTimeout)
	drain, cancel := context.WithTimeoutCause(life, a.cfg.DrainTimeout, fmt.Errorf("drain_timeout of %s has expired", a.cfg.DrainTimeout))
	defer cancel()
	// Announce the drain first, so that proxies move away before calls are refused.
	a.gossip.SetTags(func(t *membership.Tags) { t.Draining = true })
	a.server.SetDraining()
	// Transfer before the drain closes the port, which Raft's connections need too.
	a.handOver(drain)
	if err := a.server.Drain(drain); err != nil {
		a.logger.Warn("not all calls ended in time", "node", a.id, "err", err)
	}
	err := <-served
	// Only now has the last produce ended. An earlier restore point could lack acknowledged records.
	a.savePoint(drain)
	end()
	return err
}

// handOver transfers leadership to another voter, if this node leads and there is one.
func (a *Agent) handOver(ctx context.Context) {
	v := a.replica.View()
	if v.LeaderID != a.id || !a.roster.HasOtherVoters(v) {
		return
	}
	// Wait no longer than an election takes: after that, the others elect a leader themselves.
	ctx, cancel := context.WithTimeout(ctx, max(5*a.cfg.Raft.HeartbeatTimeout, time.Second))
	defer cancel()
	if err := a.replica.Transfer(ctx, ""); err != nil {
		a.logger.Warn("leadership transfer failed; an election will follow", "node", a.id, "err", err)
	}
}

// savePoint brings the bucket up to date if no other node will.
func (a *Agent) savePoint(ctx context.Context) {
	if v, p := a.replica.View(), a.replica.Packer(); p != nil && v.IsLeader && !a.roster.HasOtherVoters(v) {
		if err := p.SavePoint(ctx); err != nil {
			a.logger.Warn("the bucket's restore point lacks the last changes; keep this node's data directory", "node", a.id, "err", err)
		}
	}
}

// Close ends everything at once, as a crash of the process would, and releases what Open
// acquired. It waits for Run to end. A second call is harmless. For an orderly shutdown, end
// the context of Run instead.
func (a *Agent) Close() error {
	a.mu.Lock()
	cancel := a.cancel
	ended := a.ended
	closed := a.closed
	a.closed = true
	a.mu.Unlock()
	if cancel != nil {
		cancel()
	}
	if ended != nil {
		// Releasing the directory's lock while a part still writes would let a second process in.
		<-ended
	}
	if closed {
		return nil
	}
	return a.closers.Close()
}
