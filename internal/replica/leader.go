package replica

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/base/clock"
	"github.com/logd-io/logd/internal/replica/consensus/future"
	"github.com/logd-io/logd/internal/replica/leader/lead"
	"github.com/logd-io/logd/internal/replica/leader/upkeep"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/pkg/apierr"
)

// loops lists the leader's loops. A new one needs its own package, and a line here.
func (e *engine) loops() []func(context.Context, lead.Node) {
	if e.cfg.IsPassive {
		return nil
	}
	return []func(context.Context, lead.Node){
		e.retention.Run,
		e.ticks.Run,
		(&upkeep.Transactions{ReadState: e.readState, Submit: e.submitOwnCall, IsDiskTight: e.reserve.IsTight, Metrics: e.transactionMetrics, Logger: e.logger}).Run,
		e.limitsLoop().Run,
		upkeep.Queues{Dispatcher: e.consumers, Wanted: e.wantedLimits, Logger: e.logger}.Run,
		upkeep.Groups{HasSpace: e.ticks.HasSpace, HasReader: e.consumers.HasReader, Logger: e.logger}.Run,
		upkeep.Periodic{Dispatcher: e.consumers, Logger: e.logger}.Run,
	}
}

func (s *shared) limitsLoop() upkeep.Limits {
	// An old format stores fewer limits, and an entry with more would switch it.
	wanted := func() entry.Limits { return s.wantedLimits().InFormat(s.topics.Format()) }
	return upkeep.Limits{Wanted: wanted, Logger: s.logger}
}

var _ lead.Node = (*engine)(nil)

// Term implements lead.Node.
func (e *engine) Term() (term uint64, isLeader bool) {
	v := e.lastView()
	// The View lags behind Raft. By the View alone, a node that was deposed and elected again could act on the state
	// from before the other leader's entries.
	isLeader = v.IsLeader && e.isLeaderIn(v.Term)
	return v.Term, isLeader && !v.Draining && !e.detector.IsInDoubt()
}

// Catalog implements lead.Node.
func (e *engine) Catalog() *catalog.Catalog { return e.topics }

// Now implements lead.Node.
func (e *engine) Now() clock.Time { return e.clock.Read() }

// Confirm implements lead.Node.
func (e *engine) Confirm(ctx context.Context, term uint64) error {
	_, err := e.readIndex(ctx)
	if err == nil && e.term() != term {
		return e.notLeader()
	}
	return err
}

// Propose implements lead.Node.
func (e *engine) Propose(ctx context.Context, data []byte, op string) (machine.Verdict, error) {
	if err := e.awaitMigration(ctx); err != nil {
		return 0, err
	}
	return e.awaitVerdict(ctx, e.raft.Apply(data, 0), op)
}

func (e *engine) awaitVerdict(ctx context.Context, f raft.ApplyFuture, op string) (machine.Verdict, error) {
	if err := e.translateError(future.Await(ctx, f, e.done), op); err != nil {
		return 0, err
	}
	a, ok := f.Response().(*appliedControl)
	if !ok {
		return 0, fmt.Errorf("%s: %w", op, apierr.OutcomeUnknown{})
	}
	return a.verdict, nil
}

// translateError translates an error of Raft into one of this package.
func (e *engine) translateError(err error, op string) error {
	switch {
	case err == nil:
		return nil
	case future.IsNotSent(err):
		return e.notLeader()
	case errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return apierr.Draining{}
	case errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrRaftShutdown):
		return fmt.Errorf("%s: %w", op, apierr.OutcomeUnknown{})
	default:
		return fmt.Errorf("%s: %w", op, err)
	}
}
