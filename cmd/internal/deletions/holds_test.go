package deletions

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// This file has the rules for the readers that wait for a transaction: their ranges are complete or fail, and retention does not
// overtake them.

// hold is what retention keeps in one partition for those readers.
type hold struct {
	from  uint64
	until time.Time // zero while the transaction is open
}

// holdSlack is how long a hold may outlast its time.
const holdSlack = maxStartKept - startKept + shortWhile

// beginHolds comes before a transaction's first record. A reader of the whole topic waits there in all partitions.
func (m *model) beginHolds(t *topic) {
	for _, p := range m.partitionsOf(t.base()) {
		h := &hold{from: p.next()}
		p.holds = append(slices.Clip(p.holds), h)
		t.transaction.holds = append(t.transaction.holds, h)
	}
}

// endHolds gives the readers as long again as the transaction was open, and at least five minutes.
func (m *model) endHolds(t *topic) {
	until := time.Now().Add(max(startKept, time.Since(t.transaction.items[0].appendedAt)))
	for _, h := range t.transaction.holds {
		h.until = until
	}
	if first := m.topics[t.base()]; until.After(first.heldUntil) {
		first.heldUntil = until
	}
	for _, p := range m.partitionsOf(t.base()) {
		p.changedAt = time.Now() // retention and compaction have waited
	}
}

// isHeld reports whether retention must spare a record.
func (t *topic) isHeld(r *item) bool {
	return slices.ContainsFunc(t.holds, func(h *hold) bool {
		return r.offset >= h.from && (h.until.IsZero() || time.Now().Before(h.until))
	})
}

func (m *model) mayBeHeld(t *topic) bool {
	return time.Since(m.topics[t.base()].heldUntil) < holdSlack
}

// hidesRecords reports whether a reader of these partitions would find a plain or committed record behind an open one.
func hidesRecords(partitions []*topic) bool {
	for _, t := range filter(partitions, func(t *topic) bool { return t.transaction != nil }) {
		open := t.transaction.items[0]
		isBehind := func(r *item) bool {
			return !r.isOpen && !r.isAborted && (r.step == 0 || open.step > 0 && r.step >= open.step)
		}
		if slices.ContainsFunc(partitions, func(p *topic) bool { return slices.ContainsFunc(p.records, isBehind) }) {
			return true
		}
	}
	return false
}

// hidesHistory follows: a key's history "waits if a committed one follows" the key's first open record.
func (t *topic) hidesHistory(key string) bool {
	open := t.openWithKey(key)
	return len(open) > 0 && slices.ContainsFunc(t.withKey(key), func(r *item) bool { return r.offset > open[0].offset })
}

// scan reads all of a topic or a partition. It must get each plain and committed record and no other, or else name the transaction
// that it has waited for.
func (w *world) scan(name string) {
	partitions := filter(sorted(w.topics), func(t *topic) bool { return t.shown == name || t.base() == name })
	got := map[*item]bool{}
	w.call("scan", name, func(ctx context.Context, cl *client.Client) error {
		err := cl.Topic(name).ScanPartitions(ctx, client.Range{}, func(partition *uint32, rec *logv1.Record) error {
			t := partitions[0]
			if partition != nil {
				t = w.topics[record.RowName(t.base(), int(*partition))]
			}
			if t == nil || rec.Offset >= t.next() { // the cluster has added it since the last check
				return nil
			}
			r := t.records[rec.Offset]
			if r.isOpen || r.isAborted || got[r] {
				w.violation("wrong range", "a scan of %s has got %s", name, describeRecord(t, r))
			}
			got[r] = true
			return nil
		})
		if apierr.ReasonOf(err) == apierr.ReasonNotRead && hidesRecords(partitions) && strings.Contains(err.Error(), idPrefix) {
			return expect(err, apierr.ReasonNotRead)
		}
		return err
	}, func() {
		for _, t := range partitions {
			w.countIf("range beside a transaction", t.transaction != nil)
			for _, r := range t.readable() {
				mayLeaveOut := name == t.base() && w.isOutdated(t, r)
				if !got[r] && !r.isOpen && len(r.allowed) == 0 && !mayLeaveOut {
					w.violation("wrong range", "a scan of %s has succeeded without %s", name, describeRecord(t, r))
				}
			}
		}
	})
}

// heldReaders lets two partitions exceed their size behind a transaction in one of them.
func heldReaders(w *world, t *topic, detour func() bool) {
	w.setTopic(t, change{"RetainSize": 4 << 10, "Partitions": 2})
	w.produce(t, 2000, 0, "")
	w.begin(t, withValue(keys[0]))
	w.scan(t.base())
	for _, p := range slices.Backward(w.partitionsOf(t.base())) {
		for range 4 {
			w.produce(p, 2000, 0, "")
		}
		w.scan(t.base())
	}
	if detour() {
		return
	}
	w.end(t, w.oneIn(2))
	w.sleep(4 * time.Second)
	w.elect()
	w.sleep(4 * time.Second)
	w.scan(t.base())
}

// A trim raises the floor of the transaction's partition past records that its readers need in another one.
func TestANewLeaderHoldsThePartitionsBesideATrimmedOne(t *testing.T) {
	withOneTopic(t, func(w *world, red *topic) {
		w.setTopic(red, change{"RetainSize": 4 << 10, "Partitions": 2})
		beside := w.partitionsOf(red.base())[1]
		w.begin(red, withValue(keys[0]))
		for range 4 {
			w.produce(beside, 2000, 0, "")
		}
		w.end(red, true)
		w.produce(red, 10, 0, "")
		w.trim(red, red.next())
		w.stopFor(time.Second)
		w.sleep(shortWhile)
		require.Zero(t, beside.lowest)
		w.sleepUnchecked(startKept + holdSlack)
		require.NotZero(t, beside.lowest)
	})
}

// abortedBytes follows a record by a transaction that is larger than its topic's size.
func abortedBytes(w *world, t *topic, _ func() bool) {
	w.setTopic(t, change{"RetainSize": 4 << 10})
	w.produce(t, 500, 0, "")
	w.produce(t, 500, 0, "")
	w.begin(t, &logv1.Record{Value: valueFor(t, 6000)})
	w.sleep(4 * time.Second)
	w.end(t, false)
	w.produce(t, 500, 0, "")
	w.sleep(4 * time.Second)
	w.countIf("spared beside aborted bytes", t.lowest == 0)
}
