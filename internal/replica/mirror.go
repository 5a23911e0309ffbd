package replica

import (
	"cmp"
	"context"
	"fmt"

	"github.com/logd-io/logd/internal/replica/consensus/future"
	"github.com/logd-io/logd/internal/replica/leader/batcher"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// StartTopic sets the offset that the next record of an empty or missing topic gets. It returns the same errors as
// CreateTopic.
func (r *Replica) StartTopic(ctx context.Context, name string, first record.Offset) error {
	return r.changeTopic(ctx, entry.TopicChange{Op: entry.Start, Name: name, First: first})
}

// ChangeMirror commits c and returns the verdict on it, even while the disk is below its reserve. Once the reserve is
// nearly used up it refuses a Bind, since a running mirror sends those repeatedly.
func (r *Replica) ChangeMirror(ctx context.Context, c entry.MirrorChange) (machine.Verdict, error) {
	if err := c.Check(); err != nil {
		return 0, err
	}
	e, err := r.writableEngine()
	if err != nil {
		return 0, err
	}
	if err := e.awaitMigration(ctx); err != nil {
		return 0, err
	}
	if err := e.requireFormat(ctx, c.NeededFormat(), &c); err != nil {
		return 0, err
	}
	if c.DeletesTopics() {
		c.Restore.Time = r.stamp()
	}
	// A restore may have filled the disk, and its abort frees that space.
	if c.Op >= entry.Bind && (c.Op == entry.Bind || c.NeedsTables()) {
		if err := e.space.CheckForConsumers(); err != nil {
			return 0, err
		}
	}
	for i := range c.Bindings {
		if b := &c.Bindings[i]; c.Op == entry.SkipGap && b.Lowest != 0 {
			b.Floor, err = r.floorOfCopy(b.Name)
			if err != nil {
				return 0, err
			}
		}
	}
	if len(c.Bindings) > 0 { // bindings carry the retention ages of the source's topics
		return r.settings.Change(ctx, e, entry.ChangeMirror(c), c.String())
	}
	data := entry.ChangeMirror(c)
	r.reserve.Note(int64(len(data)))
	if len(c.Consumers) > 0 { // queues carry their dead_age
		return r.settings.Change(ctx, e, data, c.String())
	}
	return e.Propose(ctx, data, c.String())
}

func (r *Replica) floorOfCopy(name string) (entry.Boundary, error) {
	t, err := r.topics.Find(name)
	if err != nil {
		return entry.Boundary{}, err
	}
	lowest, err := r.topics.Records.Lowest(t)
	return entry.Boundary{Position: t.Floor, Offset: lowest}, err
}

// Copy appends batches from the source cluster to the local copies of their topics, and returns nil once the copies
// have all batches. The batches form one entry, so the promotion of a copy comes either before or after all of them.
func (r *Replica) Copy(ctx context.Context, source string, batches []entry.CopiedBatch) error {
	data, err := entry.Copy(source, r.submitter.CompressCopies(batches))
	if err != nil {
		return err
	}
	e, err := r.writableEngine()
	if err != nil {
		return err
	}
	if err := e.awaitMigration(ctx); err != nil {
		return err
	}
	if err := checkAgainstReserve(batches, r.reserve.MaxKafkaBytes()); err != nil {
		return err
	}
	if err := e.checkEmptyLog(); err != nil {
		return err
	}
	if err := r.submitter.AwaitKeySpace(ctx); err != nil {
		return err
	}
	if err := e.space.Check(); err != nil {
		return err
	}
	r.reserve.Note(int64(len(data)))
	f := e.raft.Apply(data, 0)
	if err := e.translateError(future.Await(ctx, f, e.done), "copy"); err != nil {
		return err
	}
	a, ok := f.Response().(*batcher.ApplyResult)
	if !ok {
		return apierr.OutcomeUnknown{}
	}
	for i, o := range a.Outcomes {
		switch b := &batches[i]; cmp.Or(o.Verdict, o.Call.Verdict) {
		case machine.Accepted, machine.Duplicate:
		case machine.Conflict:
			return &TopicError{Topic: b.Topic, Verdict: o.Verdict, Expected: b.First, Next: o.Parts[0].Offset}
		default:
			return batcher.Refusal(b.Topic, o.Verdict)
		}
	}
	return nil
}

// IsPassive reports whether this is the private node from which logd topic restore mirrors a topic.
func (r *Replica) IsPassive() bool { return r.cfg.IsPassive }

// checkAgainstReserve refuses a large record above the limit that the reserve sets for Kafka's producers. A follower whose
// disk fills could not store it, and so would never reach the later entries that free space.
func checkAgainstReserve(batches []entry.CopiedBatch, limit int) error {
	for i := range batches {
		if b := &batches[i]; len(b.Records) > limit {
			return record.TooLarge("records", fmt.Sprintf("offset %d of topic %q has %d bytes, and the target's limit is %d; "+
				"raise log.reserve there to eight times that record's size", b.First, b.Topic, len(b.Records), limit))
		}
	}
	return nil
}

// writableEngine returns the engine if this node may propose entries.
func (r *Replica) writableEngine() (*engine, error) {
	e := r.engine.Load()
	if e == nil {
		return nil, &NotLeaderError{}
	}
	if r.draining.Load() || r.transfers.Load() > 0 || e.detector.IsInDoubt() {
		return nil, apierr.Draining{}
	}
	return e, nil
}
