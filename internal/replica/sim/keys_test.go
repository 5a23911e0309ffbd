package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

const simKeyBits = 6

// randomKey prefers a few keys, so that those meet within an entry while others rest in old runs.
func randomKey(rng *rand.Rand) string { return fmt.Sprint(rng.IntN(2 << rng.IntN(simKeyBits))) }

// recordOf returns the record for a text. In a simulation of keys, most have one.
func (p *simProxy) recordOf(text string) string {
	if !p.w.opt.keys || p.rng.IntN(10) == 0 {
		return text
	}
	return keyedRecord(randomKey(p.rng), text)
}

func keyedRecord(key, value string) string {
	return string(protowire.AppendString(append(protowire.AppendString([]byte{0x0a}, value), 0x2a), key))
}

// useKey may turn a part's first record into a tombstone, and may add a condition that is likely to hold. seq is unique to the part.
func (p *simProxy) useKey(part *record.Part, seq uint64) {
	key, o := part.FirstKey(), p.w.o
	o.mu.Lock()
	defer o.mu.Unlock()
	t := o.model.topic(part.Topic)
	if len(key) == 0 || (t == nil || t.byKey == nil) && p.rng.IntN(20) > 0 {
		return
	}
	if p.rng.IntN(5) == 0 {
		tombstone := record.Tombstone(key, int64(p.number<<40+uint64(p.epoch)<<24+seq))
		part.Records = framed(append([]string{string(tombstone)}, texts(part.Records)[1:]...)...)
	}
	switch k := p.rng.IntN(8); {
	case k < 4:
	case k == 4 || t == nil:
		part.If = &record.KeyCondition{Expect: record.ExpectAbsent + record.Expectation(p.rng.IntN(3))}
	default:
		part.If = t.trueCondition(string(key))
	}
}

// trueCondition returns a condition that holds until the key's next write; the oracle's mu is held.
func (t *simTopic) trueCondition(key string) *record.KeyCondition {
	if end := t.endOf(key); end > 0 {
		return &record.KeyCondition{Expect: record.ExpectOffset, Offset: end - 1}
	}
	return &record.KeyCondition{Expect: record.ExpectAbsent}
}

// outdateLookups lets a write of a key come between the leader's lookup of that key and the entry with the condition.
//
// A leader awaits its own earlier entries before a lookup. So that needs an entry of which it does not know, such as that of
// another leader while the goroutine with the lookup does not run. Code takes no virtual time, so this gives Raft such an entry.
func (w *world) outdateLookups(rng *rand.Rand) {
	for i := 0; w.pause(time.Duration(rng.IntN(6000)) * time.Millisecond); i++ {
		n, name, key := w.leader(), simName(rng), randomKey(rng)
		if n == nil {
			continue
		}
		var condition *record.KeyCondition
		w.o.mu.Lock()
		if t := w.o.model.topic(name); t != nil && t.byKey != nil {
			condition = t.trueCondition(key)
		}
		w.o.mu.Unlock()
		e := n.engine()
		if e == nil || condition == nil {
			continue
		}
		write := func(by string, condition *record.KeyCondition) []record.Part {
			return []record.Part{{Topic: name, Count: 1, Records: framed(keyedRecord(key, tag("%s %d", by, i))), If: condition}}
		}
		w.o.logEvent(n.id, "gets a write of key "+key+" in "+name+" behind its lookup")
		rival := entry.Batch{Count: 1, Parts: write("rival", nil), Timestamp: n.stamp()}
		e.Raft.Apply(entry.AppendParts(entry.BeginData(nil, 1), &rival), time.Second) // the model checks the entry, if it is committed
		b := replica.Batch{Count: 1, Parts: write("outdated", condition), Timestamp: n.stamp()}
		sent := b
		sent.Parts = slices.Clone(b.Parts) // a refusal empties them
		x, err := n.r.Submit(sent)
		if err != nil {
			continue
		}
		if res, err := waitFor(x, 2*time.Second); err == nil {
			w.o.checkPartAcks(n, &b, res)
		}
	}
}

// administerKeys creates topics with keys, gives keys to others, and changes their mode.
func (w *world) administerKeys(rng *rand.Rand) {
	for w.pause(time.Duration(rng.IntN(3000)) * time.Millisecond) {
		n, name := w.leader(), simName(rng)
		if n == nil {
			continue
		}
		if p := n.r.Packer(); p != nil && w.opt.packs { // small runs, which merges join
			p.FlushSoon()
		}
		config := record.TopicConfig{Keys: record.KeysHistory + record.KeyMode(rng.IntN(2)), TombstoneAge: simTombstoneAge}
		fields := []record.TopicFields{record.AllTopicFields, record.SetsKeys | record.SetsTombstoneAge}[rng.IntN(2)]
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		switch t, err := n.r.Topics().Find(name); {
		case err != nil:
			_ = n.r.CreateTopic(ctx, name, config, 0) // the model checks the entry
		case n.r.UpdateTopic(ctx, name, config, fields) != nil:
		case !t.HasKeys():
			w.o.count(func(c *counts) { c.LateKeys++ })
		case t.Config.Keys != config.Keys:
			w.o.count(func(c *counts) { c.ModeChanges++ })
		}
		cancel()
	}
}

// deleteJobKey deletes a key of simJobs, which first has to get keys.
func (c *simClient) deleteJobKey(ctx context.Context, n *simNode) {
	if t, _ := n.r.Topics().Find(simJobs); t.HasKeys() {
		tombstone := record.Tombstone([]byte("kkk"[c.rng.IntN(3):]), c.rng.Int64())
		_, _ = n.r.Submit(replica.Batch{Count: 1, Parts: []record.Part{{Topic: simJobs, Count: 1, Records: framed(string(tombstone))}}, Timestamp: time.Now().UnixNano()})
	} else {
		_ = n.r.UpdateTopic(ctx, simJobs, record.TopicConfig{Keys: record.KeysHistory, TombstoneAge: simTombstoneAge}, record.SetsKeys|record.SetsTombstoneAge)
	}
}

// oversleep handles a key's value, and then rests until the next tombstone has expired. The other cursors rarely lag that far.
// Its topic has tombstones at even offsets, and values at odd ones.
func (c *simClient) oversleep(ctx context.Context, n *simNode) {
	t, err := n.r.Topics().Find(c.consumer.Topic)
	view, _ := n.r.Topics().Consumers.Find(c.consumer)
	switch cursor := view.Consumer; {
	case err != nil:
		_ = n.r.CreateTopic(ctx, c.consumer.Topic, record.TopicConfig{Keys: record.KeysHistory, TombstoneAge: simTombstoneAge}, 0)
	case cursor != nil && cursor.Next == t.Next:
		records := framed(string(record.Tombstone([]byte("k"), c.rng.Int64())), keyedRecord("k", tag("nap %d", c.rng.Uint64())))
		_, _ = n.r.Submit(replica.Batch{Count: 2, Parts: []record.Part{{Topic: t.Name, Count: 2, Records: records}}, Timestamp: time.Now().UnixNano()})
	case cursor == nil, cursor.Next == 0, cursor.Next%2 == 1, cursor.Next < t.Keys.Horizon:
		c.next(ctx, n)
	}
}

// corruptKeyFiles corrupts one key file or all, on one node or all.
func (w *world) corruptKeyFiles(rng *rand.Rand) {
	for w.pause(time.Duration(rng.IntN(16000)) * time.Millisecond) {
		w.o.mu.Lock()
		names := slices.DeleteFunc(namesOf(w.o.packs.Runs), func(name string) bool { return !isKeyFile(name) })
		w.o.mu.Unlock()
		hosts, up := w.all(), w.up()
		if len(names) == 0 || len(up) == 0 {
			continue
		}
		if rng.IntN(3) > 0 {
			names = names[rng.IntN(len(names)):][:1]
		}
		if rng.IntN(2) == 0 {
			hosts = []*simHost{up[rng.IntN(len(up))].host}
		} else {
			w.o.count(func(c *counts) { c.LostKeyFiles += len(names) })
		}
		for _, h := range hosts {
			for _, name := range names {
				if isIntact(w.diskOf(h.id), name) {
					w.corruptFile(rng, h.id, name)
				}
			}
		}
	}
}

func randomQuery(rng *rand.Rand, next record.Offset) catalog.KeyQuery {
	kind := rng.IntN(4)
	return catalog.KeyQuery{
		Key: []byte(randomKey(rng)), OnlyNewest: kind == 0, WithDeleted: kind == 1,
		From: record.Offset(rng.IntN(3) / 2 * rng.IntN(int(next))), MaxRecords: 1 << rng.IntN(5), MaxBytes: 64 << rng.IntN(6),
	}
}

// readKey reads one page.
func (r *simReader) readKey(q catalog.KeyQuery) bool {
	var page catalog.KeyPage
	var err error
	return r.try(func() error {
		page, err = r.c.Keys.ReadKey(r.t.ID, q)
		if errors.Is(err, catalog.ErrNotIndexed) || errors.Is(err, catalog.ErrNotFound) {
			return nil // readAllKeys insists on a result
		}
		return err
	}, func() {
		if err == nil {
			r.checkPage(&q, &page)
		}
	}) && err == nil
}

// checkPage compares a page with the key's records at the moment that the page names; mu is held.
func (r *simReader) checkPage(q *catalog.KeyQuery, page *catalog.KeyPage) {
	r.counts.KeyReads++
	var got, want []record.Offset
	for i := range page.Records {
		r.checkBatch(r.want, &page.Records[i])
		got = append(got, page.Records[i].First)
	}
	if r.mayPrecedeTombstones() {
		return
	}
	t := &page.Topic
	for _, at := range r.want.byKey[string(q.Key)] {
		rec := &r.want.records[at]
		isReplaced := 0 < rec.successor && rec.successor < t.Next
		switch {
		case at < q.From || at >= t.Next || rec.position < t.Floor:
		case !q.WithDeleted && (rec.isTombstone || rec.isDeletedBelow(t.Next) || isReplaced && (q.OnlyNewest || t.Config.Keys == record.KeysNewest)):
		case (isReplaced || rec.isTombstone) && r.want.mayLack(at) && !slices.Contains(got, at):
		default:
			want = append(want, at)
		}
	}
	if page.More {
		want = want[:min(len(want), max(len(got), 1))]
	}
	if !slices.Equal(got, want) || r.since > 0 && (t.Next < r.t.Next || t.Floor < r.t.Floor) {
		r.fail(ruleKeyReads, "%+v gives %v below offset %d, with %+v; want %v", *q, got, t.Next, t.Keys, want)
	}
}

func (r *simReader) readAllKeys() bool {
	for key := 0; r.t.HasKeys() && key < 1<<simKeyBits; key++ {
		if !r.readKey(catalog.KeyQuery{Key: fmt.Append(nil, key), MaxRecords: 1000, MaxBytes: 1 << 20}) {
			return false
		}
	}
	return true
}

// checkSparse checks a batch or a hole, given the node's clean offset from before the read and its horizon from after it; mu is held.
// Only a read of pins may see the finished jobs between them as a hole. The pins may be newer than the snapshot.
func (r *simReader) checkSparse(b *record.Batch, clean, horizon record.Offset, readsPins bool) {
	if !b.IsHole() {
		r.checkBatch(r.want, b)
	} else {
		r.counts.Holes++
	}
	if b.IsHole() && b.Next() > r.t.Next {
		r.fail(ruleCompaction, "a hole ends at %d", b.Next())
	}
	for at := b.First; at < b.Next() && r.found == nil; at++ {
		switch rec := &r.want.records[at]; {
		case rec.isOpen, rec.abortedBy != 0 && !b.IsHole():
			r.fail(ruleHidden, "offset %d is read, although it is %+v", at, rec.simFate)
		case rec.abortedBy != 0:
			r.counts.AbortedReads++
		case b.IsHole() && rec.deletedBy != 0 && readsPins:
		case b.IsHole() && !r.want.mayLack(at):
			r.fail(ruleCompaction, "offset %d is in the hole [%d, %d) (a read of pins: %t), with %+v: %+v", at, b.First, b.Next(), readsPins, r.want.compaction, *rec)
		case r.since == 0 || r.want.deleted != nil: // the two offsets belong to another state
		case b.IsHole() && rec.isTombstone && !rec.mayBeGone && at >= horizon:
			r.fail(ruleTombstones, "tombstone %d is gone, and the horizon is %d", at, horizon)
		case b.IsHole() || rec.hiddenBy != 0:
		case rec.isDeletedBelow(clean) && !r.want.records[rec.tombstone].wasNull: // the clean offset may precede that tombstone
			r.fail(ruleTombstones, "record %d has outlived tombstone %d, and the clean offset is %d", at, rec.tombstone, clean)
		case rec.isTombstone && !r.want.hidesValue(rec) && !r.awaitsRecord(at), r.want.isObsolete(rec):
			r.uncompacted = append(r.uncompacted, at)
		}
	}
}

// compactionProblem returns "" if a node of an idle cluster stores no obsolete record and no tombstone, and still has each key.
func (w *world) compactionProblem(n *simNode) string {
	for _, name := range slices.Concat([]string{simJobs, simExpiring}, simNames, simPartitionNames()) {
		r := w.newReader(n, name)
		if r == nil || !r.t.HasKeys() {
			continue
		}
		for offset := record.Offset(0); offset < r.t.Next; {
			if !r.read(&offset, 1<<12) {
				return n.id + " does not serve " + name
			}
		}
		if r.uncompacted != nil {
			return fmt.Sprintf("%s keeps the offsets %v of %s (%v), with %+v", n.id, r.uncompacted, name, r.t.Config, r.t.Keys)
		} else if !r.readAllKeys() {
			return n.id + " does not serve the keys of " + name
		}
	}
	return ""
}
