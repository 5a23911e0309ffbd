package sim

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// readPartitions reads the topics with partitions on any node: single partitions like other topics, and keys in all at once.
func (w *world) readPartitions(rng *rand.Rand) {
	for w.pause(time.Duration(20+rng.IntN(300)) * time.Millisecond) {
		up := w.up()
		if len(up) == 0 {
			continue
		}
		n, name := up[rng.IntN(len(up))], wholeName(rng)
		w.readPartition(rng, n, partitionOn(rng, n, name), func() {})
		r := w.newReader(n, name)
		for i := 0; i < 4 && r != nil; i++ {
			if r.t.HasKeys() {
				r.readNewestOfAll(randomKey(rng), randomKey(rng))
			} else {
				r.scanForKey(randomKey(rng))
			}
		}
	}
}

// readNewestOfAll reads keys in the whole topic of which r has partition 0.
func (r *simReader) readNewestOfAll(keys ...string) bool {
	var query [][]byte
	for _, key := range keys {
		query = append(query, []byte(key))
	}
	var page catalog.KeyPage
	var err error
	var doubt *catalog.DoubtfulKeyError
	return r.try(func() error {
		page, err = r.c.Keys.ReadNewestOfAll(r.t.ID, query, 1<<30)
		if errors.As(err, &doubt) || errors.Is(err, catalog.ErrNotIndexed) || errors.Is(err, catalog.ErrNotFound) || errors.Is(err, catalog.ErrNoKeys) {
			return nil // wholeTopicProblem insists on a result
		}
		return err
	}, func() {
		if doubt != nil {
			r.checkDoubt(doubt)
		}
		for i := 0; err == nil && i < len(page.Records); i++ {
			r.checkNewestOfAll(keys[i], &page, i)
		}
	}) && (err == nil || doubt != nil)
}

// checkDoubt checks that a node has a reason to refuse a key: a floor could have deleted its newest record; mu is held.
func (r *simReader) checkDoubt(doubt *catalog.DoubtfulKeyError) {
	r.counts.DoubtfulKeys++
	w := r.want.whole
	if len(w.partitions) == 1 || !w.hasLostRecords() || w.partitions[doubt.Partition].byKey[string(doubt.Key)] == nil {
		r.fail(ruleWholeKeys, "key %q is refused without a reason: %v", doubt.Key, doubt)
	}
}

// checkNewestOfAll is K4: the result for a key is its last append to any partition, at the moment that the page names. If
// that is a tombstone or retention has deleted it, the key is absent, whatever the other partitions still have; mu is held.
func (r *simReader) checkNewestOfAll(key string, page *catalog.KeyPage, i int) {
	r.counts.WholeKeyReads++
	w, got := r.want.whole, &page.Records[i]
	if r.since > 0 && page.Topic.Position < r.t.Position {
		r.fail(ruleWholeKeys, "a read by key goes back from position %d to %d", r.t.Position, page.Topic.Position)
	}
	holders := slices.DeleteFunc(slices.Clone(w.partitions), func(t *simTopic) bool { return t.byKey[key] == nil })
	if len(holders) > 1 {
		r.counts.SharedKeyReads++
	}
	if r.mayPrecedeTombstones() {
		return
	}
	want := w.newestOf(key, page.Topic.Position)
	isAbsent := want == nil || want.isTombstone || want.hiddenBy.isBy(r.since)
	switch {
	case got.Count == 0 && (isAbsent || want.hiddenBy != 0):
	case got.Count == 0:
		r.fail(ruleWholeKeys, "key %q is absent at position %d; want %+v", key, page.Topic.Position, *want)
	case isAbsent || got.Position != want.position:
		r.fail(ruleWholeKeys, "key %q has %.40q of position %d in %+v, at position %d; its newest record is %+v",
			key, got.Records, got.Position, page.Partitions[i], page.Topic.Position, want)
	default:
		r.checkInPartition(page.Partitions[i], got)
	}
}

// checkInPartition is checkBatch for the partition that a read of a whole topic names; mu is held.
func (r *simReader) checkInPartition(p catalog.KeyPartition, b *record.Batch) {
	if all := r.want.whole.partitions; p.Number < len(all) && all[p.Number].id == p.ID {
		r.checkBatch(all[p.Number], b)
	} else {
		r.fail("committed only", "a record comes from the unknown partition %+v", p)
	}
}

// scanForKey asks for a key's newest record in a whole topic without keys, which the node has to search.
func (r *simReader) scanForKey(key string) bool {
	var page catalog.KeyPage
	var err error
	return r.try(func() error {
		page, err = r.c.Keys.ReadOrScanKeyOfAll(r.t.ID, catalog.KeyQuery{Key: []byte(key), OnlyNewest: true, MaxRecords: 1, MaxBytes: 1 << 20})
		if errors.As(err, new(*catalog.DoubtfulKeyError)) || errors.Is(err, catalog.ErrNotIndexed) || errors.Is(err, catalog.ErrNotFound) {
			return nil // the topic has just changed
		}
		return err
	}, func() {
		if err == nil && page.ScanBefore == 0 && r.want.byKey == nil {
			r.checkScan(key, &page)
		}
	})
}

// checkScan checks that no partition retains a later record of the key than the page has; mu is held.
func (r *simReader) checkScan(key string, page *catalog.KeyPage) {
	r.counts.WholeKeyScans++
	var after record.Position
	if len(page.Records) > 0 {
		got := &page.Records[0]
		after = got.PositionAfter()
		r.checkInPartition(page.Partitions[0], got)
		if keyOf(texts(got.Records)[0]) != key {
			r.fail(ruleWholeKeys, "a search for key %q finds %.40q", key, got.Records)
		}
	}
	for _, t := range r.want.whole.partitions {
		for _, later := range t.records[t.offsetFrom(after):max(t.offsetFrom(after), t.offsetFrom(page.Topic.Position))] {
			if later.hiddenBy == 0 && later.erasedBy == 0 && keyOf(later.text) == key {
				r.fail(ruleWholeKeys, "a search for key %q ends before position %d, and %s has %+v", key, after, t.name, later)
			}
		}
	}
}

// wholeTopicProblem returns "" if a node of an idle cluster serves the topics with partitions whole, and gives a result for
// each of their keys. All tombstones that may expire have done so by then.
func (w *world) wholeTopicProblem(n *simNode) string {
	for _, name := range simWholeNames {
		if !w.readsWhole(n, name, false) || !w.readsWhole(n, name, true) {
			return fmt.Sprintf("%s does not serve all records of %s", n.id, name)
		}
		r := w.newReader(n, name)
		for key := 0; r != nil && r.t.HasKeys() && key < 1<<simKeyBits; key++ {
			if !r.readNewestOfAll(fmt.Sprint(key)) {
				return fmt.Sprintf("%s does not serve key %d of %s", n.id, key, name)
			}
		}
	}
	return ""
}
