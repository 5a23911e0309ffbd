package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/batcher"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/future"
	"github.com/logd-io/logd/pkg/replica/machine"
)

// Topics returns the topics, for reads. The catalog stays the same until Close.
func (r *Replica) Topics() *catalog.Catalog { return r.topics }

// CreateTopic creates an empty topic. creator is as in Batch.Creator. Like the other changes of topics, CreateTopic
// works only on the leader, and reports a refusal as a *TopicError.
func (r *Replica) CreateTopic(ctx context.Context, name string, c record.TopicConfig, creator uint64) error {
	if err := c.CheckWhole(); err != nil {
		return err
	}
	return r.changeTopic(ctx, entry.TopicChange{Op: entry.Create, Name: name, Config: c, Creator: creator})
}

// UpdateTopic sets the selected fields of a topic's configuration. It does not bring deleted records back.
func (r *Replica) UpdateTopic(ctx context.Context, name string, c record.TopicConfig, fields record.TopicFields) error {
	if fields&^record.SetsRetainAge != 0 { // only these fields can conflict with the topic's other settings
		if _, err := r.ReadIndex(ctx); err != nil {
			return err
		}
		t, err := r.topics.Find(name)
		if errors.Is(err, catalog.ErrNotFound) {
			return batcher.Refusal(name, machine.NotFound)
		}
		if err := cmp.Or(err, CheckUpdate(t.Config, t.Config.With(c, fields))); err != nil {
			return err
		}
	}
	return r.changeTopic(ctx, entry.TopicChange{Op: entry.Update, Name: name, Config: c, Fields: fields})
}

// CheckUpdate returns a *record.InvalidError unless a topic's configuration can change from one to the other.
func CheckUpdate(from, to record.TopicConfig) error {
	if from.Keys != record.NoKeys && to.Keys == record.NoKeys {
		return &record.InvalidError{Field: "keys", Why: `a topic cannot lose its keys, since its deletions rest on them; "history" keeps every new record`}
	}
	return to.CheckWhole()
}

// DeleteTopic deletes a topic with its records. If id is not 0, the topic must have that id.
func (r *Replica) DeleteTopic(ctx context.Context, name string, id uint64) error {
	return r.changeTopic(ctx, entry.TopicChange{Op: entry.Delete, Name: name, ID: id})
}

// TrimTopic deletes a topic's records below an offset. id is as for DeleteTopic. An
// offset beyond the topic gives a *commitlog.OutOfRangeError.
func (r *Replica) TrimTopic(ctx context.Context, name string, id uint64, before record.Offset) error {
	if _, err := r.ReadIndex(ctx); err != nil {
		return err
	}
	t, err := r.topics.Find(name)
	switch {
	case errors.Is(err, catalog.ErrNotFound), err == nil && id != 0 && id != t.ID:
		return batcher.Refusal(name, machine.NotFound)
	case err != nil:
		return err
	case before > t.Next:
		return r.topics.OutOfRange(t, before)
	}
	floor := t.PositionAfter
	if before < t.Next {
		floor, _, err = r.topics.Locate(t, before) // so the topic holds no disk space below that record
	}
	if lowest, lowestErr := r.topics.ReadableFrom(t.WithPins(), max(before, 1)-1); lowestErr == nil && before <= lowest { // a trim is the remedy for a lost pack
		return nil
	}
	if before <= t.Pins.To { // only pins go
		floor, err = t.Floor, nil
	}
	if err != nil {
		return err
	}
	return r.changeTopic(ctx, entry.TopicChange{Op: entry.Trim, Name: name, ID: t.ID, Floor: floor, First: before})
}

func (r *Replica) changeTopic(ctx context.Context, c entry.TopicChange) error {
	if err := c.Check(); err != nil {
		return err
	}
	e := r.engine.Load()
	if e == nil {
		return &NotLeaderError{}
	}
	if e.detector.IsInDoubt() {
		return ErrDraining
	}
	if c.Op == entry.Create { // the other changes free disk space
		if err := e.checkSpace(); err != nil {
			return err
		}
	}
	c.Time = r.stamp() // the machine compares it with the stamps of batches
	commit := e.control
	if c.Op == entry.Update {
		commit = e.controlAges
	}
	v, err := commit(ctx, entry.ChangeTopic(c), c.String())
	if err != nil {
		return err
	}
	return batcher.Refusal(c.Name, v)
}

// control commits a control entry, and returns the state machine's verdict on it.
func (e *engine) control(ctx context.Context, data []byte, op string) (machine.Verdict, error) {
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
		return 0, fmt.Errorf("%s: %w", op, ErrOutcomeUnknown)
	}
	return a.verdict, nil
}
