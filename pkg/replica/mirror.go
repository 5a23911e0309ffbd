package replica

import (
	"context"
	"fmt"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/machine"
)

// StartTopic gives the next record of an empty or missing topic the offset first. Its errors are those of CreateTopic.
func (r *Replica) StartTopic(ctx context.Context, name string, first record.Offset) error {
	return r.changeTopic(ctx, entry.TopicChange{Op: entry.Start, Name: name, First: first})
}

// ChangeMirror commits c and returns the verdict on it, also while the disk is below its reserve. It enables topics first.
func (r *Replica) ChangeMirror(ctx context.Context, c entry.MirrorChange) (machine.Verdict, error) {
	if err := c.Check(); err != nil {
		return 0, err
	}
	if err := r.EnableTopics(ctx); err != nil {
		return 0, err
	}
	e, err := r.writer()
	if err != nil {
		return 0, err
	}
	return e.control(ctx, entry.ChangeMirror(c), c.String())
}

// Copy appends batches of the cluster source to their copies, and returns nil once the copies have them all.
// The batches are one entry, so a promotion comes before all of them or after all.
func (r *Replica) Copy(ctx context.Context, source string, batches []entry.Copied) error {
	data, err := entry.Copy(source, batches)
	if err != nil {
		return err
	}
	e, err := r.writer()
	if err != nil {
		return err
	}
	if !r.topics.IsEnabled() {
		return ErrTopicsDisabled
	}
	if err := e.room(); err != nil {
		return err
	}
	r.reserve.note(int64(len(data)))
	f := e.raft.Apply(data, 0)
	if err := e.result(await(ctx, f, e.done), "copy"); err != nil {
		return err
	}
	a, ok := f.Response().(*appliedData)
	if !ok {
		return ErrOutcomeUnknown
	}
	for i, o := range a.outcomes {
		switch b := &batches[i]; o.Verdict {
		case machine.Accepted, machine.Duplicate:
		case machine.Conflict:
			return &TopicError{Topic: b.Topic, Verdict: o.Verdict, Expected: b.First, Next: o.Offset}
		default:
			return topicError(b.Topic, o.Verdict)
		}
	}
	return nil
}

// writer returns the engine if this node may propose entries.
func (r *Replica) writer() (*engine, error) {
	e := r.engine.Load()
	if e == nil {
		return nil, &NotLeaderError{}
	}
	if r.draining.Load() || r.transfers.Load() > 0 || e.detector.doubted() {
		return nil, ErrDraining
	}
	return e, nil
}

// mirrorRefusal returns the error of a verdict about mirrors, or nil for another verdict. It is a
// *record.InvalidError, which proxies of every version take as final and as certainly not appended.
func mirrorRefusal(topic string, v machine.Verdict) error {
	var why string
	switch v {
	case machine.Mirrored:
		why = "is a mirror's copy: write to the source cluster, or take over with logd mirror promote"
	case machine.Sealed:
		why = "is sealed, because another cluster takes over: write to that one"
	case machine.NotFollowing:
		why = "takes no records of this mirror: the cluster is promoted, or never followed that source"
	case machine.NotEmpty:
		why = "has records, or is beyond that offset: only an empty topic can be started, and only forwards"
	default:
		return nil
	}
	return &record.InvalidError{Field: "topic", Why: fmt.Sprintf("%q %s", topic, why)}
}
