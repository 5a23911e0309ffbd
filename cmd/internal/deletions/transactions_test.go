package deletions

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"google.golang.org/protobuf/proto"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// This file has the calls and rules of docs/reference/kafka.md and internal/replica/TRANSACTIONS.md:
// "Nobody reads an open or aborted record", neither replaces or deletes another, and
// "nothing deletes an open record but the deletion of its topic".

// idPrefix and a partition's name make a transactional id.
const idPrefix = "writer-of-"

// transaction is an open one. A partition has one at most.
type transaction struct {
	request *nodev1.TransactRequest // has the producer and its ticket
	items   []*item
	offsets map[string]uint64 // by group, for its own partition
	holds   []*hold           // one for each partition of the topic
}

// stable returns the offset at which readers wait.
func (t *topic) stable() uint64 {
	if t.transaction != nil {
		return t.transaction.items[0].offset
	}
	return t.next()
}

// send makes a call, and repeats it after the refusal that hands out a ticket.
func (x *transaction) send(ctx context.Context, k nodev1.KafkaClient, call nodev1.TransactRequest_Call) (*nodev1.KafkaError, error) {
	x.request.Call = call
	for {
		res, err := k.Transact(ctx, x.request)
		if err != nil {
			return nil, err
		}
		x.request.Ticket = cmp.Or(res.Ticket, res.OffsetsTicket, x.request.Ticket)
		switch {
		case len(res.Refusals) > 0:
			return res.Refusals[0].Error, nil
		case res.Error == nil:
			x.request.ProducerId = res.ProducerId
			x.request.Epoch = res.Epoch
			return nil, nil
		case res.Error.Code != int32(kerr.ConcurrentTransactions.Code):
			return res.Error, nil
		}
	}
}

// begin writes records in a new transaction, and leaves it open.
func (w *world) begin(t *topic, records ...*logv1.Record) {
	x := &transaction{offsets: map[string]uint64{}, request: &nodev1.TransactRequest{
		TransactionalId: []byte(idPrefix + t.name), ProducerId: -1, TimeoutMs: int32(time.Hour.Milliseconds()), Partitions: t.groupOffsets(0),
	}}
	w.callKafka("AddPartitionsToTxn", t.name, func(ctx context.Context, k nodev1.KafkaClient) (*nodev1.KafkaError, error) {
		if refusal, err := x.send(ctx, k, nodev1.TransactRequest_CALL_INIT_PRODUCER); refusal != nil || err != nil {
			return refusal, err
		}
		return x.send(ctx, k, nodev1.TransactRequest_CALL_ADD_PARTITIONS)
	}, func() {
		if t.config.AppendOnly || t.name == record.DefaultTopic {
			w.violation("not refused", "a transaction writes to %s with %v", t.name, t.config)
		}
	})
	if w.isRefused {
		return
	}
	now := time.Now()
	header := &nodev1.KafkaBatch{TransactionalId: x.request.TransactionalId, ProducerId: x.request.ProducerId, Epoch: x.request.Epoch}
	w.call("Produce", fmt.Sprintf("%s at %d, in a transaction: %.40v", t.name, t.next(), records), func(ctx context.Context, cl *client.Client) error {
		return appendKafkaBatch(ctx, cl, t, header, records)
	}, func() {
		t.transaction = x
		w.beginHolds(t)
		batch := t.next()
		for _, r := range records {
			added := &item{batch: batch, key: string(r.Key), value: r.Value, nulls: nullsOf(r), appendedAt: now, isOpen: true}
			x.items = append(x.items, added)
			t.append(added)
		}
	})
}

// addOffset makes the partition's transaction commit an offset. The cursor stays where it is until then.
func (w *world) addOffset(t *topic, group string, offset uint64) {
	x := t.transaction
	if x == nil {
		return
	}
	other := &transaction{request: proto.CloneOf(x.request)} // offsets have their own ticket
	other.request.Offsets = &nodev1.CommitOffsetsRequest{Group: []byte(group), Generation: -1, Offsets: t.groupOffsets(offset)}
	w.callKafka("TxnOffsetCommit", fmt.Sprintf("%s/%s %d", t.name, group, offset), func(ctx context.Context, k nodev1.KafkaClient) (*nodev1.KafkaError, error) {
		return other.send(ctx, k, nodev1.TransactRequest_CALL_ADD_OFFSETS)
	}, func() {
		x.offsets[group] = offset
		w.group(group).activeAt = time.Now()
	})
}

func (t *topic) hasPending(group string) bool {
	if t.transaction == nil {
		return false
	}
	_, isPending := t.transaction.offsets[group]
	return isPending
}

// supersede follows a change of a cursor. The offset that was sent last counts, whichever takes effect last.
func (t *topic) supersede(name string) {
	if t.transaction != nil {
		delete(t.transaction.offsets, name)
	}
}

// end commits or aborts the partition's transaction, if it has one.
func (w *world) end(t *topic, isCommit bool) {
	x := t.transaction
	if x == nil || w.topics[t.name] != t {
		return
	}
	name, call := "abort", nodev1.TransactRequest_CALL_ABORT
	if isCommit {
		name, call = "commit", nodev1.TransactRequest_CALL_COMMIT
	}
	w.callKafka(name, t.name, func(ctx context.Context, k nodev1.KafkaClient) (*nodev1.KafkaError, error) {
		return x.send(ctx, k, call)
	}, func() {
		w.endHolds(t)
		t.transaction = nil
		if !isCommit {
			for _, r := range x.items {
				r.abort()
			}
			return
		}
		for _, r := range x.items {
			r.isOpen = false
			r.note("committed")
			t.reveal(r)
		}
		for group, offset := range x.offsets {
			w.counts["offset of a transaction"]++
			w.group(group).activeAt = time.Now()
			t.moveCursor(group, offset, true)
		}
	})
	if w.isRefused {
		w.violation("call failed", "nothing may refuse the %s of the transaction of %s", name, t.name)
	}
}

func (r *item) abort() {
	r.isOpen = false
	r.isAborted = true
	r.key = ""
	r.isTombstone = false
	r.goneAt = time.Now()
	r.note("aborted")
}

// forgetTransactions follows: a backup "has holes in place of the records that were open at its start".
func (t *topic) forgetTransactions() {
	for _, r := range filter(t.records, func(r *item) bool { return r.isOpen }) {
		r.abort()
	}
	t.transaction = nil
	t.holds = nil
	t.heldUntil = time.Time{}
}

// revealNewRecords commits a transaction behind which the cluster has appended a record of its own, which nobody can read yet.
// It reports whether it has done so. That call has checked the cluster.
func (w *world) revealNewRecords(seen map[string]*seenTopic) bool {
	for _, t := range sorted(w.topics) {
		if s := seen[t.name]; t.transaction != nil && s != nil && s.Next > t.next() {
			wasRefused := w.isRefused
			w.end(t, true)
			w.isRefused = wasRefused
			return true
		}
	}
	return false
}

// hasTransaction reports whether any partition of the topic has open records.
func (m *model) hasTransaction(t *topic) bool {
	return slices.ContainsFunc(m.partitionsOf(t.base()), func(p *topic) bool { return p.transaction != nil })
}

// mayAwaitTransaction follows: in a topic with keys, erasures and compactions "also wait for the topic's other open records".
// compacted is the topic of a new compaction, or nil.
func (m *model) mayAwaitTransaction(compacted *topic) bool {
	return slices.ContainsFunc(sorted(m.topics), func(t *topic) bool {
		isAsked := compacted != nil && compacted.base() == t.base() || !m.erasedAt[t.base()].IsZero()
		return t.transaction != nil && t.config.Keys != record.NoKeys && isAsked
	})
}

func (t *topic) openWithKey(key string) []*item {
	return filter(t.records[t.stable():], func(r *item) bool { return r.isOpen && r.key == key })
}

// mayHaveValue reports whether the key has a value in the partition, now or after a commit.
func (t *topic) mayHaveValue(key string) bool {
	open, decided := t.openWithKey(key), t.withKey(key)
	if len(open) == 0 || len(decided) > 0 && decided[len(decided)-1].offset > open[0].offset {
		return len(t.history(key)) > 0
	}
	return len(t.history(key)) > 0 || !open[len(open)-1].isTombstone
}

// reveal gives a committed record its place among those of its key, and its jobs.
func (t *topic) reveal(r *item) {
	for _, other := range t.withKey(r.key) {
		switch {
		case other.offset < r.offset:
			other.noteLater(r)
		case other.offset > r.offset:
			r.noteLater(other)
		}
	}
	for _, q := range t.queues {
		q.add(r, false)
	}
}

// transact ends the partition's transaction, or else begins one. That mostly stays open for the next steps.
func (w *world) transact(t *topic) {
	if t.transaction == nil {
		key := pick(w, keys...)
		w.begin(t, pick(w, withValue(key), withNullValue(key)), withValue(pick(w, keys...)))
		w.addOffset(t, pick(w, consumerNames...), max(t.lowest, w.rand.Uint64N(t.next()+1)))
		if !w.oneIn(5) {
			return
		}
	}
	w.end(t, w.oneIn(2))
}

// hasOpen reports whether the topic still has r as an open record.
func (m *model) hasOpen(t *topic, r *item) bool {
	return m.topics[t.name] == t && t.transaction != nil && slices.Contains(t.transaction.items, r) && t.lowest <= r.offset
}

// waitingTransactions lets compaction, retention and a trim meet an open record, and then an aborted or a committed one.
func waitingTransactions(w *world, t *topic, detour func() bool) {
	w.setTopic(t, change{"Keys": record.KeysNewest, "TombstoneAge": 5 * time.Second})
	w.produce(t, 500, 0, keys...)
	for _, isCommit := range []bool{false, true} {
		w.begin(t, withValue(keys[0]), withNullValue(keys[1]))
		w.produce(t, 500, 0, keys[2])
		w.pack(nil)
		w.sleep(12 * time.Second)
		w.elect()
		w.end(t, isCommit)
		w.pack(t)
	}
	if detour() {
		return
	}
	w.begin(t, withValue(keys[0]))
	w.produce(t, 500, 0, keys[2])
	w.trim(t, t.next())
	w.setTopic(t, change{"RetainAge": 10 * time.Second})
	w.sleep(30 * time.Second)
	w.end(t, true)
	w.sleep(30 * time.Second)
}

// pendingOffsets lets a transaction's offset meet each outcome, and a later change of its cursor.
func pendingOffsets(w *world, t *topic, _ func() bool) {
	w.produce(t, 20, 0, keys...)
	for _, meanwhile := range []func(){
		func() { w.rewindCursor(t, "two", 0) }, // this creates the cursor
		func() { w.deleteCursor(t, "two") },
		func() { w.end(t, false) },
		w.elect,
		func() { w.commit(t, "two", 1) },
		func() { w.resetGroup(t, "two") },
	} {
		w.begin(t, withValue(keys[0]))
		w.addOffset(t, "two", t.next())
		meanwhile()
		w.countIf("superseded offset", t.transaction != nil && !t.hasPending("two"))
		w.end(t, true)
	}
}

// guardOpenRecord leaves a transaction open.
func guardOpenRecord(w *world, t *topic) func() bool {
	w.begin(t, withValue(ownKey))
	r := t.records[0]
	return func() bool { return w.hasOpen(t, r) && !r.isErased }
}

// guardValueBeforeAbort follows a key's value by an aborted value and an aborted tombstone.
func guardValueBeforeAbort(w *world, t *topic) func() bool {
	isIntact := w.guardRecord(t, change{"Keys": record.KeysNewest}, 1)
	w.begin(t, withValue(ownKey), withNullValue(ownKey))
	w.end(t, false)
	return isIntact
}
