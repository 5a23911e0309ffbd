package deletions

import (
	"context"
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// This file has the rules of "Gaps" in docs/ops/backup.md: "A topic never gives out an offset twice."

// appendToGap adds an offset without a record. The rules treat it like one of an aborted transaction.
func (t *topic) appendToGap() {
	r := &item{offset: t.next(), batch: t.next(), isAborted: true, appendedAt: time.Now(), goneAt: time.Now()}
	if t.next() > 0 {
		r.appendedAt = t.records[t.next()-1].appendedAt
	}
	r.note("left out")
	t.records = append(t.records, r)
}

// noteGap accepts the gap with which a restored topic gets a partition back that its backup lacked. It also notes each end for
// the restores of the topic's backup.
func (w *world) noteGap(t *topic, s *seenTopic) {
	if t.next() == 0 && !w.restoredAt.IsZero() {
		for t.next() < s.Lowest+s.GapOffsets {
			t.appendToGap()
		}
	}
	if saved := w.backups[sourceOf(t.name)]; saved != nil && s.Next > saved.ends[t.name] {
		saved.ends[t.name] = s.Next
	}
}

// jumpTarget stands in for record.JumpTarget, whose gaps the model could not list.
func (w *world) jumpTarget(saved *savedTopic) (target record.Offset) {
	for _, t := range saved.partitions {
		target = max(target, record.Offset(max(t.next(), saved.ends[t.name]))+20)
	}
	return target
}

// checkGap judges a restored partition. Its backup has ended at the offset from, and its predecessors at end.
func (w *world) checkGap(t *topic, s *seenTopic, from, end uint64) {
	if end <= from {
		return
	}
	w.counts["gap in a restore"]++
	for offset := from; offset < end; offset++ {
		if offset >= s.Next || s.records[offset] != nil {
			w.violation("offset given out twice", "%s has given out the offsets below %d, and reuses %d", t.name, end, offset)
		}
	}
	ctx, cancel := context.WithTimeout(w.t.Context(), callTimeout)
	defer cancel()
	topic := w.cluster.leader().client.Topic(s.Name)
	// "Readers go on after the gap."
	_, err := topic.Read(ctx, end)
	if info, _ := apierr.From(err); info.Reason != apierr.ReasonCompacted && !isRetryable(err) {
		w.violation("reader misses the gap", "a read of %s at its former end %d: %v", t.name, end, err)
	}
	// "An expected offset inside a gap fails."
	if topic.ProduceAt(ctx, "", end, &logv1.Record{Key: []byte(keys[0]), Value: fmt.Append(nil, "rests on ", end-1)}) == nil {
		w.violation("not refused", "a produce expects offset %d of %s, and the record before that is lost", end, t.name)
	}
}

func isRetryable(err error) bool { return err != nil && apierr.CanRetryIdempotent(err) }
