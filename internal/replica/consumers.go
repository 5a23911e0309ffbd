package replica

import (
	"context"
	"errors"
	"strings"

	"github.com/logd-io/logd/internal/replica/leader/batcher"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// Consumers returns the dispatcher, which serves cursors and queues while this node leads. It stays the same
// until Close.
func (r *Replica) Consumers() *dispatch.Dispatcher { return r.consumers }

// dispatchRaft adapts a Replica to dispatch.Raft.
type dispatchRaft struct{ *Replica }

// Change commits c, also while the disk is below its reserve.
func (r dispatchRaft) Change(ctx context.Context, c entry.ConsumerChange) (machine.Verdict, error) {
	if err := c.Check(); err != nil {
		return 0, err
	}
	e := r.engine.Load()
	if e == nil || e.detector.IsInDoubt() {
		return 0, r.Refusal()
	}
	if err := e.space.CheckForConsumers(); err != nil {
		return 0, err
	}
	c.Time = r.stamp()
	if c.Queue { // a new queue has a dead_age too
		return r.settings.Change(ctx, e, entry.ChangeConsumer(c), c.String())
	}
	return e.Propose(ctx, entry.ChangeConsumer(c), c.String())
}

func (r dispatchRaft) WithSettledAges(ctx context.Context, f func() error) error {
	e := r.engine.Load()
	if e == nil {
		return r.Refusal()
	}
	return r.settings.Settled(ctx, e, f)
}

func (r dispatchRaft) Mark(marks ...record.Mark) (dispatch.Proposal, error) {
	p, err := r.submitter.SubmitProgress(batcher.Marks(marks...))
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context) ([]machine.Verdict, error) {
		res, err := p.Wait(ctx)
		return res.Marks, err
	}, nil
}

func (r dispatchRaft) Append(part record.Part) (dispatch.Proposal, error) {
	p, err := r.Submit(Batch{
		Count: part.Count, Parts: []record.Part{part}, Timestamp: r.clock.Read().Stamp.UnixNano(),
		IsDeadLetter: strings.HasSuffix(part.Topic, record.DeadSuffix),
	})
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context) ([]machine.Verdict, error) {
		res, err := p.Wait(ctx)
		if err != nil {
			return nil, err
		}
		if refused, ok := errors.AsType[*dispatch.RefusedError](res.Parts[0].Err); ok {
			return []machine.Verdict{refused.Verdict}, nil
		}
		return []machine.Verdict{machine.Accepted}, res.Parts[0].Err
	}, nil
}

// Refusal returns the error for a call that the dispatcher cannot serve. While this node is Raft's leader, that is
// apierr.Draining: if a leader responded that it does not lead, proxies would give up on its term.
func (r dispatchRaft) Refusal() error {
	switch e := r.engine.Load(); {
	case e == nil:
		return &NotLeaderError{}
	case e.isLeaderIn(e.term()):
		return apierr.Draining{}
	default:
		return e.notLeader()
	}
}
