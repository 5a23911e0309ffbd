package deletions

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// This file has the rules of "Transactions" in docs/reference/kafka.md: "Nobody reads an open or aborted record", neither replaces or
// deletes another, and "nothing deletes an open record but the deletion of its topic".

// transaction is an open one. A partition has one at most, and its name is the transactional id.
type transaction struct {
	request *nodev1.TransactRequest // has the producer and its ticket
	items   []*item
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
		if res.Ticket != 0 {
			x.request.Ticket = res.Ticket
		}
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
	x := &transaction{request: &nodev1.TransactRequest{
		TransactionalId: []byte(t.name), ProducerId: -1, TimeoutMs: int32(time.Hour.Milliseconds()), Partitions: t.groupOffsets(0),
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
	w.call("Produce", fmt.Sprintf("%s at %d, in a transaction: %v", t.name, t.next(), records), func(ctx context.Context, cl *client.Client) error {
		return appendKafkaBatch(ctx, cl, t, header, records)
	}, func() {
		t.transaction = x
		batch := t.next()
		for _, r := range records {
			added := &item{batch: batch, key: string(r.Key), value: r.Value, nulls: nullsOf(r), appendedAt: now, isOpen: true}
			x.items = append(x.items, added)
			t.append(added)
		}
	})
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
		t.transaction = nil
		t.changedAt = time.Now() // retention and compaction have waited
		for _, r := range x.items {
			r.isOpen = false
			r.isAborted = !isCommit
			r.note("its transaction ends: %s", name)
			if isCommit {
				t.reveal(r)
			} else {
				r.key = ""
				r.isTombstone = false
				r.goneAt = time.Now()
			}
		}
	})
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

// transact is a whole transaction, as one step.
func (w *world) transact(t *topic) {
	key := pick(w, keys...)
	w.begin(t, pick(w, withValue(key), withNullValue(key)), withValue(pick(w, keys...)))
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
