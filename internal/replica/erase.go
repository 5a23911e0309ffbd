package replica

import (
	"context"
	"errors"
	"fmt"

	"github.com/logd-io/logd/internal/replica/leader/batcher"
	"github.com/logd-io/logd/internal/replica/leader/packer"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// ErrTooManyErasures refuses an erasure until a purge has finished.
var ErrTooManyErasures = fmt.Errorf("this would exceed the limit of %d erased ranges that files may still hold; retry after logd erase -wait", manifest.MaxErasures)

// Erase replaces records by placeholders, and starts a purge of everything that is deleted so far. It works only on the leader,
// also on a low disk. erase.Topic is like the id of DeleteTopic. Without ranges, topic may be "".
// An offset beyond the topic gives a *commitlog.OutOfRangeError.
func (r *Replica) Erase(ctx context.Context, topic string, erase manifest.Erase) (purge uint64, err error) {
	if topic != "" || len(erase.Ranges) > 0 {
		err = r.resolveErase(ctx, topic, &erase)
	} else {
		err = r.consumers.DropDeleted(ctx)
	}
	if err != nil {
		return 0, err
	}
	e, err := r.writableEngine()
	if err != nil {
		return 0, err
	}
	if len(erase.Ranges) > 0 || erase.Keys != nil || erase.Searched != "" {
		erase.Time = r.stamp()
	}
	v := machine.TooManyJobs
	for err == nil && v == machine.TooManyJobs { // an entry finishes a limited number of jobs
		v, err = e.Propose(ctx, entry.Erase(&erase), "erase")
	}
	switch {
	case err != nil:
		return 0, err
	case v == machine.TooManyErasures:
		return 0, ErrTooManyErasures
	case v != machine.Accepted:
		return 0, batcher.Refusal(topic, v)
	}
	purge = e.fsm.LockMachine().Manifest().Urgent // the catalog goes back when Raft restarts
	e.fsm.UnlockMachine()
	if len(erase.Ranges) > 0 {
		e.packer.AwaitHidden(ctx, purge)
	}
	return purge, nil
}

// resolveErase sets the topic's id and checks the ranges.
func (r *Replica) resolveErase(ctx context.Context, topic string, erase *manifest.Erase) error {
	if n := len(erase.Ranges); n > manifest.MaxRanges {
		return &record.InvalidError{Field: "ranges", Why: fmt.Sprintf("%d ranges exceed the limit of %d; split the call", n, manifest.MaxRanges)}
	}
	if _, err := r.ReadIndex(ctx); err != nil {
		return err
	}
	t, err := r.topics.Find(topic)
	// The offsets of a deleted topic would erase unrelated records of its successor.
	isRecreated := err == nil && erase.Topic != 0 && erase.Topic != t.ID
	if errors.Is(err, catalog.ErrNotFound) || isRecreated {
		return batcher.Refusal(topic, machine.NotFound)
	} else if err != nil {
		return err
	}
	erase.Topic = t.ID
	for _, x := range erase.Ranges {
		if x.From >= x.To {
			return &record.InvalidError{Field: "ranges", Why: fmt.Sprintf("[%d, %d) is empty; next is the offset after the last one", x.From, x.To)}
		} else if x.To > t.Next {
			return r.topics.Records.OutOfRange(t, x.To-1)
		}
	}
	return nil
}

// Unpurged maps each member that has not confirmed a purge to the reason. It works only on the leader.
func (r *Replica) Unpurged(ctx context.Context, purge uint64) (map[string]string, error) {
	if _, err := r.ReadIndex(ctx); err != nil { // a deposed leader may not know all members
		return nil, err
	}
	e, err := r.writableEngine()
	if err != nil {
		return nil, err
	}
	if purge == 0 || purge > r.topics.View().Requested {
		return nil, &record.InvalidError{Field: "erasure_id", Why: fmt.Sprintf("this cluster has no erasure %d", purge)}
	}
	return e.packer.Unpurged(ctx, purge), nil
}

// AwaitsBackup reports whether a reason of Unpurged names a running backup.
func AwaitsBackup(reason string) bool { return packer.AwaitsBackup(reason) }

// AwaitsOperator reports whether a reason of Unpurged names the original files of a salvage.
func AwaitsOperator(reason string) bool { return packer.AwaitsOperator(reason) }
