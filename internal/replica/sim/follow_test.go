package sim

import (
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// ruleFollows is the promise of catalog.Reader: each record once, in the order of positions, or else an error.
const ruleFollows = "a reader gets each record once, in order"

// simFollower reads a topic with catalog.Reader. It takes its bookmark from node to node.
type simFollower struct {
	query     catalog.Query
	node      *simNode // on which reader runs
	reader    *catalog.Reader
	isResumed bool // reader has only the bookmark, and has yet to return a page

	// The rest is guarded by oracle.mu.
	whole    *simWhole       // nil until the first page
	next     record.Position // divides the records that it has passed from the others
	got      map[record.Position]bool
	beganAt  uint64 // its first node had applied this entry before the first read
	firstAt  uint64 // no node had applied a later entry at its first page
	latestAt uint64 // no node had applied a later entry at its last page
}

func newFollower(q catalog.Query) *simFollower {
	q.Cluster = simCluster
	return &simFollower{query: q, next: q.Position, got: map[record.Position]bool{}}
}

// randomFollower returns a reader for the topic of r. Most read all partitions forwards, from the beginning or near the end.
func randomFollower(rng *rand.Rand, r *simReader) *simFollower {
	q := catalog.Query{Topic: r.t.Name, Partition: catalog.AllPartitions, Backward: rng.IntN(5) == 0}
	if rng.IntN(5) == 0 {
		q.Partition = rng.IntN(r.t.Config.PartitionCount())
	}
	if q.Backward || rng.IntN(2) == 0 {
		q.Position = r.t.Position - min(r.t.Position, record.Position(rng.IntN(100)))
	}
	return newFollower(q)
}

// follow reads a topic until the simulation stops. At times it rests until retention and compaction have overtaken it.
func (w *world) follow(rng *rand.Rand, name string) {
	var f *simFollower
	for w.pause(time.Duration(1+rng.IntN(200)) * time.Millisecond) {
		up := w.up()
		if len(up) == 0 {
			continue
		}
		n := up[rng.IntN(len(up))]
		if f != nil && slices.Contains(up, f.node) && rng.IntN(4) > 0 {
			n = f.node
		}
		r := w.newReader(n, name)
		if r == nil {
			continue
		}
		if f == nil {
			f = randomFollower(rng, r)
		}
		step := f.readPage(r, 1<<(4+rng.IntN(10)))
		isOver := step == followerStopped || step == followerAtEnd && f.query.Backward
		if isOver || rng.IntN(150) == 0 {
			f = nil
		} else if rng.IntN(50) == 0 {
			w.pause(time.Duration(rng.IntN(8000)) * time.Millisecond)
		}
	}
}

// followerStep is what a read has led to.
type followerStep int

const (
	followerRetries followerStep = iota // the node could not serve it
	followerAdvanced
	followerAtEnd
	followerStopped // it has missed records, or its topic is deleted
)

// readPage reads once on the node of r, which is a snapshot of partition 0 from just before.
func (f *simFollower) readPage(r *simReader, maxBytes int) (step followerStep) {
	if f.node != r.n && !f.moveTo(r) {
		return followerStopped
	}
	// A node that lacks an entry which the follower may have seen elsewhere makes it wait.
	isLagging := r.c.Version() < f.latestAt || r.t.Position < f.query.Position
	var page []catalog.PartitionBatch
	var err error
	r.try(func() error {
		page, err = f.reader.Read(maxBytes, func(n int) []byte { return make([]byte, n) })
		if isFinal(err) || isLagging && errors.Is(err, catalog.ErrRestoring) {
			return nil
		}
		return err
	}, func() {
		switch {
		case isFinal(err):
			f.checkStop(r, err)
			step = followerStopped
		case err != nil:
		case len(page) == 0:
			f.checkEnd(r)
			step = followerAtEnd
		default:
			f.checkPage(r, page)
			step = followerAdvanced
		}
	})
	if step == followerAdvanced || step == followerAtEnd {
		f.query.Bookmark = f.reader.Bookmark()
		f.isResumed = false
	}
	if f.whole == nil && err == nil { // the bookmark names a topic, and the model cannot tell which
		return followerStopped
	}
	return step
}

func isFinal(err error) bool {
	return errors.As(err, new(*catalog.RevivedKeyError)) ||
		errors.Is(err, catalog.ErrRecordsMissed) || errors.Is(err, catalog.ErrTombstonesMissed) || errors.Is(err, catalog.ErrNotFound)
}

// moveTo continues on another node, or on a restarted one.
func (f *simFollower) moveTo(r *simReader) bool {
	reader, err := r.c.Records.NewReader(f.query)
	if err != nil {
		r.violate(ruleFollows, "%s refuses %+v: %v", r.n.id, f.query, err)
		return false
	}
	f.node = r.n
	f.reader = reader
	f.isResumed = f.query.Bookmark != ""
	if f.query.Bookmark == "" {
		f.beganAt = r.since
	} else {
		r.count(func(c *counts) { c.Bookmarks++ })
	}
	return true
}

// notePage notes a successful read of a topic; mu is held.
func (f *simFollower) notePage(r *simReader, w *simWhole) {
	if f.whole == nil {
		f.whole = w
		f.firstAt = r.applied
	}
	f.latestAt = r.applied
}

// checkPage checks that each batch is the next one of the topic; mu is held.
func (f *simFollower) checkPage(r *simReader, page []catalog.PartitionBatch) {
	r.counts.WholePages++
	f.notePage(r, r.model.topics[page[0].PartitionID-1].whole)
	for _, b := range page {
		t := r.model.topics[b.PartitionID-1]
		if !f.reads(t) || t != f.whole.partitions[b.Partition] || b.IsHole() {
			r.fail(ruleFollows, "%+v gets %+v", f.query, b)
			return
		}
		r.checkBatch(t, &b.Batch)
		switch {
		case r.found != nil:
			return
		case f.query.Backward && b.PositionAfter() <= f.next:
			f.checkSkipped(r, b.PositionAfter(), f.next)
			f.next = b.Position
		case !f.query.Backward && b.Position >= f.next:
			f.checkSkipped(r, f.next, b.Position)
			f.next = b.PositionAfter()
		default:
			r.fail(ruleFollows, "%+v has passed position %d, and gets %d records of %s at %d", f.query, f.next, b.Count, t.name, b.Position)
		}
		for offset := b.First; offset < b.Next(); offset++ {
			f.got[t.records[offset].position] = true
		}
		if t.createdBy > simEntry(f.firstAt) {
			r.counts.FollowedGrowths++
		}
	}
}

// reads reports whether a partition belongs to the query.
func (f *simFollower) reads(t *simTopic) bool {
	isNamed := f.query.Partition == catalog.AllPartitions || t.name == record.RowName(f.query.Topic, f.query.Partition)
	return t.whole == f.whole && isNamed
}

// checkEnd checks that an empty page leaves out nothing that the node had before the read; mu is held.
func (f *simFollower) checkEnd(r *simReader) {
	f.latestAt = r.applied
	if r.since == 0 || f.whole == nil && r.want.deleted != nil { // the snapshot may be of another state than the read
		return
	}
	f.notePage(r, r.want.whole)
	if f.query.Backward {
		f.checkSkipped(r, 0, f.next)
	} else if r.t.Position > f.next {
		f.checkSkipped(r, f.next, r.t.Position)
		f.next = r.t.Position
	}
}

// checkSkipped checks that the follower may pass the positions [from, to) without their records; mu is held.
func (f *simFollower) checkSkipped(r *simReader, from, to record.Position) {
	for _, at := range r.model.log[from:to] {
		rec, offset := at.record(), record.Offset(at.offset)
		switch {
		case !f.reads(at.topic):
		case rec.hiddenBy.isBy(f.firstAt): // a reader begins with what the topic retains
		case f.query.Backward && (rec.hiddenBy != 0 || at.topic.mayLack(offset)):
		case f.query.Partition == catalog.AllPartitions && at.topic.hasLostSuccessor(offset):
		case !at.topic.mayLack(offset):
			r.fail(ruleFollows, "%+v goes from position %d to %d, and skips offset %d of %s: %+v", f.query, from, to, offset, at.topic.name, *rec)
		case rec.isTombstone && f.hasValueDeletedBy(at.topic, offset):
			r.fail(ruleTombstones, "%+v skips tombstone %d of %s, and has got a value that it deletes", f.query, offset, at.topic.name)
		}
	}
}

// hasValueDeletedBy reports whether the follower has got a value whose next tombstone is at an offset; mu is held.
func (f *simFollower) hasValueDeletedBy(t *simTopic, tombstone record.Offset) bool {
	return slices.ContainsFunc(t.byKey[keyOf(t.records[tombstone].text)], func(offset record.Offset) bool {
		value := &t.records[offset]
		return !value.isTombstone && value.tombstone == tombstone && f.got[value.position]
	})
}

// checkStop checks that an error which ends the follower has a reason; mu is held.
func (f *simFollower) checkStop(r *simReader, err error) {
	r.counts.StoppedFollowers++
	isOtherTopic := r.want.deleted != nil || f.whole != nil && f.whole != r.want.whole
	if isOtherTopic || r.since == 0 || f.whole == nil {
		return
	}
	if errors.As(err, new(*catalog.RevivedKeyError)) && f.query.Partition == catalog.AllPartitions && f.whole.hasLostRecords() {
		return
	}
	hasMissed := func(rec simRecord) bool {
		return rec.position >= f.query.Position && !f.got[rec.position] && rec.hiddenBy > simEntry(f.beganAt)
	}
	for _, t := range f.whole.partitions {
		switch {
		case !f.reads(t) || f.query.Backward:
		case errors.Is(err, catalog.ErrRecordsMissed) && slices.ContainsFunc(t.records[:t.lowest], hasMissed):
			return
		case errors.Is(err, catalog.ErrRecordsMissed) && f.isResumed && t.compaction.Through > 0 && f.whole.hasLostRecords():
			// A bookmark has only the sum of the offsets. So what compaction has removed from this partition looks like a
			// loss if any floor has moved beyond the bookmark meanwhile. readsWhole checks that an idle topic is never refused.
			return
		case errors.Is(err, catalog.ErrRecordsMissed) && f.hasFloorAheadAtHole(r, t):
			return
		case errors.Is(err, catalog.ErrTombstonesMissed) && t.compaction.Horizon > 0:
			return
		}
	}
	r.fail(ruleFollows, "%+v is stopped at position %d without a reason: %v", f.query, f.next, err)
}

// hasFloorAheadAtHole reports whether a floor has passed the follower, and a hole follows that floor. The hole's positions are
// forgotten, so no node can tell on which side of the floor its records were; mu is held.
func (f *simFollower) hasFloorAheadAtHole(r *simReader, t *simTopic) bool {
	now, err := r.c.FindID(t.id)
	hasPassed := err != nil || now.Floor > f.next // a node that is restoring its state does not say
	return hasPassed && t.lowest < len(t.records) && t.mayLack(record.Offset(t.lowest))
}

// readsWhole reports whether a node has served all records of a topic in one direction, with a new reader for each page.
func (w *world) readsWhole(n *simNode, name string, isBackward bool) bool {
	r := w.newReader(n, name)
	if r == nil {
		return true // readAllTopics has checked that the node has all topics
	}
	q := catalog.Query{Topic: name, Partition: catalog.AllPartitions, Backward: isBackward, WithReplaced: true}
	if isBackward {
		q.Position = r.t.Position
	}
	f := newFollower(q)
	step := followerAdvanced
	for step == followerAdvanced {
		f.node = nil
		step = f.readPage(r, 1<<12)
	}
	return step == followerAtEnd
}
