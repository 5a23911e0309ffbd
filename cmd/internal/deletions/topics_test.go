package deletions

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// This file has the calls about topics and records, each with its effect on the model.

var keys = []string{"ann", "bob", "eve"}

func (w *world) createTopic(name string, c change) {
	var created *logv1.Topic
	w.call("create topic", fmt.Sprint(name, " ", c), func(ctx context.Context, cl *client.Client) (err error) {
		created, err = cl.Topic(name).CreateWith(ctx, c.topicSettings())
		return err
	}, func() {
		config := changed(record.TopicConfig{}, c)
		if !w.canHave(&topic{name: name}, config) {
			w.violation("not refused", "the new topic %s has %v", name, config)
		}
		w.addTopic(name, created.Id, config)
	})
}

func (w *world) setTopic(t *topic, c change) {
	w.call("set topic", fmt.Sprint(t.name, " ", c), func(ctx context.Context, cl *client.Client) error {
		_, err := cl.Topic(t.base()).Set(ctx, c.topicSettings())
		return err
	}, func() {
		next := changed(t.config, c)
		clearsInPassing := t.config.AppendOnly && !next.AppendOnly && len(c) > 1 // "That call must set nothing else"
		if !w.canHave(t, next) || clearsInPassing {
			w.violation("not refused", "topic %s with %d queues went from %v to %v", t.name, len(t.queues), t.config, next)
		}
		w.checkKeepsAsMuch(t, next)
		w.countChanges("topic", t.config, next)
		for _, p := range w.partitionsOf(t.base()) {
			p.configure(next)
		}
	})
}

func (w *world) deleteTopic(t *topic) {
	w.call("delete topic", t.name, func(ctx context.Context, cl *client.Client) error {
		_, err := cl.Topic(t.base()).Delete(ctx)
		return err
	}, func() { w.noteDeletion(t) })
}

func (w *world) noteDeletion(t *topic) {
	w.checkRemovable(t)
	for _, p := range w.partitionsOf(t.base()) {
		delete(w.topics, p.name)
	}
}

// produce appends a batch with one record for each key. It and deleteKey make one attempt, where the client's methods would
// wait while the topic is full.
func (w *world) produce(t *topic, size int, delay time.Duration, keys ...string) {
	part := &logv1.TopicRecords{Topic: t.shown}
	now := time.Now()
	for _, key := range keys {
		// "The age counts from the append, not from the record's timestamp."
		r := &logv1.Record{Key: []byte(key), Value: valueFor(t, size), Timestamp: now.AddDate(pick(w, -1, 0, 1), 0, 0).UnixNano()}
		part.Records = append(part.Records, r)
	}
	details := fmt.Sprintf("%s at %d: keys %q, %d bytes each, delay %v", t.name, t.next(), keys, size, delay)
	mayCompress := t.config.Compression == record.Zstd && size >= compressibleBytes
	var compressedBefore float64
	if mayCompress { // the metrics are slow to gather
		compressedBefore = w.compressedBytes()
	}
	w.call("produce", details, func(ctx context.Context, cl *client.Client) (err error) {
		if mayCompress && delay == 0 && w.caller == admin && t.next()%2 == 0 {
			return w.appendFrame(ctx, cl, part)
		}
		parts := []*logv1.TopicRecords{part}
		if delay == 0 {
			_, err = logv1.NewTopicsClient(cl.Conn()).ProduceBatch(ctx, &logv1.ProduceBatchRequest{Parts: parts})
			return err
		}
		due := &logv1.ScheduleRequest_DelayMs{DelayMs: uint64(delay.Milliseconds())}
		_, err = logv1.NewJobsClient(cl.Conn()).Schedule(ctx, &logv1.ScheduleRequest{Parts: parts, Due: due})
		return err
	}, func() {
		w.countIf("compressed batch", mayCompress && w.compressedBytes() > compressedBefore)
		batch := t.next()
		for _, r := range part.Records {
			added := &item{batch: batch, key: string(r.Key), value: r.Value, appendedAt: now}
			added.schedule(delay)
			t.append(added)
		}
	})
}

func (w *world) deleteKey(t *topic, key string) {
	w.call("delete key", fmt.Sprintf("%s of %s at %d", key, t.name, t.next()), func(ctx context.Context, cl *client.Client) error {
		_, err := logv1.NewKeysClient(cl.Conn()).Delete(ctx, &logv1.DeleteKeyRequest{Topic: t.shown, Key: []byte(key)})
		return err
	}, func() {
		w.checkUnprotected(t)
		w.appendTombstone(t, key)
	})
}

func (w *world) appendTombstone(t *topic, key string) {
	t.append(&item{batch: t.next(), key: key, isTombstone: true, appendedAt: w.checkedAt})
}

func (w *world) trim(t *topic, before uint64) {
	w.call("trim", fmt.Sprint(t.name, " before ", before), func(ctx context.Context, cl *client.Client) error {
		_, err := cl.Topic(t.shown).Trim(ctx, before)
		return err
	}, func() { w.noteTrim(t, before, trimmed) })
}

// trimAll follows: "A time or latest trims all partitions". A refusal in one partition must leave the others alone.
func (w *world) trimAll(name string) {
	w.call("trim", "all of "+name, func(ctx context.Context, cl *client.Client) error {
		_, err := cl.Topic(name).TrimTo(ctx, client.BeforeEnd(0))
		return err
	}, func() {
		for _, p := range w.partitionsOf(name) {
			w.noteTrim(p, p.next(), trimmed)
		}
	})
}

func (w *world) noteTrim(t *topic, before uint64, c cause) {
	if before > t.stable() {
		w.violation("not refused", "a trim of %s passes the open record %d", t.name, t.stable())
	}
	if before > t.lowest {
		w.checkRemovable(t)
	}
	t.trim(before, c)
}

// tryErasure retries an erasure once if its error asks for that. A topic block can add partitions at any moment.
func (w *world) tryErasure(t *topic, erase func() (client.Erasure, error)) (client.Erasure, error) {
	defer func() { w.erasedAt[t.base()] = time.Now() }()
	erasure, err := erase()
	if err != nil && strings.HasSuffix(err.Error(), "during the erasure; retry") {
		return erase()
	}
	return erasure, err
}

func (w *world) eraseAll(t *topic) {
	w.call("erase all", t.name, func(ctx context.Context, cl *client.Client) error {
		_, err := w.tryErasure(t, func() (client.Erasure, error) { return cl.Topic(t.name).EraseAll(ctx) })
		return err
	}, func() {
		w.listErasedRecords(t, func(*item) bool { return true }) // "For logd erase -all, list all offsets."
		for _, p := range w.erasedWith(t) {
			w.noteTrim(p, p.next(), allErased)
		}
	})
}

func (w *world) eraseRecord(t *topic, r *item) {
	isCopy := func(other *item) bool { return other.original() == r.original() }
	looksRedriven := func(other *item) bool { return other.onlyQueue != "" && bytes.Equal(other.value, r.value) }
	isIntact := r.isReadable() && !r.isErased && !r.isTombstone
	if (!isIntact || r.nulls.isValueNull) && slices.ContainsFunc(t.records, looksRedriven) {
		return // which redriven copies it finds depends on the letters that remain, and null values look alike
	}
	w.call("erase record", fmt.Sprint(r.offset, " of ", t.name), func(ctx context.Context, cl *client.Client) error {
		erasure, err := w.tryErasure(t, func() (client.Erasure, error) { return cl.Topic(t.shown).Erase(ctx, r.offset) })
		if apierr.ReasonOf(err) == apierr.ReasonPartitioned { // a block has added partitions, and the error asks for one
			erasure, err = cl.Topic(t.base()+":0").Erase(ctx, r.offset)
		}
		letters := w.topics[t.name+".dead"]
		if err == nil || erasure.ID == 0 || letters == nil || isIntact {
			return err
		}
		// Without the record, letters "may stem from an earlier topic of the same name". The user must erase the right ones.
		w.logf("  incomplete: %v", err)
		for _, letter := range filter(letters.readable(), isCopy) {
			if _, err := cl.Topic(letters.shown).Erase(ctx, letter.offset); err != nil {
				return err
			}
		}
		return nil
	}, func() {
		w.listErasedRecords(t, isCopy)
		w.noteErasure(t, isCopy)
	})
}

func (w *world) eraseKey(t *topic, key string) {
	var deletedIn []*topic
	w.call("erase key", key+" of "+t.name, func(ctx context.Context, cl *client.Client) error {
		erasure, err := w.tryErasure(t, func() (client.Erasure, error) { return cl.Topic(t.name).EraseKey(ctx, []byte(key)) })
		if err != nil && erasure.ID == 0 || apierr.ReasonOf(err) == apierr.ReasonAppendOnly {
			return err
		}
		isComplete := err == nil // a full topic takes no tombstone
		for _, p := range w.partitionsOf(t.name) {
			offsets, err := cl.Topic(p.shown).Offsets(ctx)
			switch {
			case err != nil:
				return err
			case offsets.Next > p.next():
				deletedIn = append(deletedIn, p)
			case isComplete && p.config.Keys != record.NoKeys && len(p.history(key)) > 0:
				w.violation("not deleted", "the erased key %s of %s has no tombstone", key, p.name)
			}
		}
		return nil
	}, func() {
		for _, p := range deletedIn {
			w.appendTombstone(p, key)
		}
		w.listErasedKey(t, key)
		w.noteErasure(t, func(r *item) bool { return r.key == key })
	})
}

// noteErasure turns the matching records and dead letters into placeholders, and finishes their jobs.
func (w *world) noteErasure(source *topic, matches func(*item) bool) {
	for _, t := range w.erasedWith(source) {
		why := erased
		if t.base() != source.base() {
			why = letterErased
		}
		if slices.ContainsFunc(t.records, matches) {
			t.forceCompaction()
		}
		if t.next() > 0 && matches(t.records[t.next()-1]) {
			t.erasedTo = t.next()
		}
		for _, r := range t.records {
			if r.isTombstone || r.isErased || !matches(r) {
				continue
			}
			r.isErased = true
			r.note("erased")
			if t.config.Keys == record.NoKeys {
				t.removeKey(r)
			}
			if r.isReadable() {
				w.countDeletion(why)
			}
		}
		t.dropJobs(jobErased, func(j *job) bool { return j.record.isErased })
	}
}

// removeKey makes r a record without a key, which replaces no other.
func (t *topic) removeKey(r *item) {
	for _, older := range t.withKey(r.key) {
		if older.replacedBy == r {
			older.replacedBy = r.replacedBy
		}
	}
	r.key = ""
	r.replacedBy = nil
}

// pack does what "logd erase -wait" does, which packs all records. With a topic, it does "logd topic compact".
func (w *world) pack(compacted *topic) {
	name, req := "pack", &logv1.EraseRequest{}
	if compacted != nil {
		name, req.Topic = "compact", compacted.shown
	}
	// The wait includes nodes that are down, and compaction needs the voters' agreement.
	canWait := w.isSettled() && !slices.ContainsFunc(w.cluster.nodes, (*node).isDown)
	canWait = canWait && !w.mayAwaitTransaction(compacted)
	began := time.Now()
	w.call(name, req.Topic, func(ctx context.Context, cl *client.Client) error {
		res, err := logv1.NewTopicsClient(cl.Conn()).Erase(ctx, req)
		if err != nil || !canWait {
			return err
		}
		return cl.WaitErased(ctx, res.ErasureId)
	}, func() {
		if compacted != nil {
			compacted.forceCompaction()
			w.erasedAt[compacted.base()] = time.Now()
		}
		if !canWait {
			return
		}
		for _, t := range w.topics {
			for _, r := range t.readable() {
				r.isPacked = true
			}
		}
		if compacted == nil {
			return
		}
		// The call covers the records that were older than the lag when it began.
		lag := compacted.config.CompactionLag
		if lag > 0 {
			lag += time.Since(began) + sizeDelay
		}
		for _, r := range compacted.readable() {
			if why := compacted.mustCompact(r, lag); why != "" {
				r.order(why)
			}
		}
		compacted.dropJobs(pinKeyDeleted, func(j *job) bool {
			tombstone := j.record.tombstoneOfPin()
			return tombstone != nil && time.Since(tombstone.appendedAt) >= lag
		})
	})
}
