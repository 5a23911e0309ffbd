package replica

import (
	"context"
	"fmt"

	"github.com/logd-io/logd/internal/replica/leader/batcher"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/pkg/apierr"
)

// changeGroup commits a change of a Kafka group, and sets its time.
func (e *engine) changeGroup(ctx context.Context, c entry.GroupChange) (machine.Verdict, error) {
	if c.IsTooLarge() {
		return machine.GroupsFull, nil
	}
	if err := c.Check(); err != nil {
		return 0, err
	}
	c.Time = e.stamp()
	return e.proposeForGroup(ctx, entry.ChangeGroup(c), c.String())
}

// DeleteGroup commits a deletion. One of many cursors takes several entries, and stops at the first refusal. If earlier
// entries have deleted cursors by then, the error is apierr.OutcomeUnknown.
//
// The caller lists only the group's own cursors, from a state that is no older than d.Version. One that a native call changes
// while the deletion is in flight stays.
func (r *Replica) DeleteGroup(ctx context.Context, d entry.GroupDeletion) (machine.Verdict, error) {
	e := r.engine.Load()
	if e == nil {
		return 0, &NotLeaderError{}
	}
	hasBegun := false
	for data := range d.Entries {
		switch v, err := e.proposeForGroup(ctx, data, d.String()); {
		case err == nil && v == machine.Accepted:
			hasBegun = true
		case hasBegun:
			return v, fmt.Errorf("%w: only some cursors of group %q are deleted", apierr.OutcomeUnknown{}, d.Name)
		default:
			return v, err
		}
	}
	return machine.Accepted, nil
}

// proposeForGroup also works while the disk is below its reserve, so that consumers go on.
func (e *engine) proposeForGroup(ctx context.Context, data []byte, op string) (machine.Verdict, error) {
	if e.detector.IsInDoubt() {
		return 0, apierr.Draining{}
	}
	if err := e.space.CheckForConsumers(); err != nil {
		return 0, err
	}
	// Between two measurements of the disk, large groups could otherwise use up the whole reserve.
	e.reserve.Note(int64(len(data)))
	return e.Propose(ctx, data, op)
}

// CommitOffsets commits a group's offsets, and sets their time. It returns a verdict for each.
func (r *Replica) CommitOffsets(ctx context.Context, c entry.GroupCommit) ([]machine.Verdict, error) {
	c.Time = r.stamp()
	p, err := r.submitter.SubmitProgress(batcher.GroupCommit(&c))
	if err != nil {
		return nil, err
	}
	res, err := p.Wait(ctx)
	return res.Marks, err
}
