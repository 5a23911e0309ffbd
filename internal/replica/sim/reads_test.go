package sim

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path"
	"runtime"
	"slices"
	"sort"
	"time"

	"github.com/logd-io/logd/internal/replica/probe"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// ruleReadable is S3: a node may say that it is behind, but never denies or skips a retained record.
const ruleReadable = "committed stays readable"

// simReader reads one snapshot of a topic, and compares each result with the model. A result may reflect any state from
// that of the snapshot to the newest. The methods that read report whether the node gave a result.
type simReader struct {
	*oracle
	n      *simNode
	c      *catalog.Catalog
	t      catalog.Topic
	want   *simTopic
	engine *probe.Engine
	since  uint64 // the node had applied this entry before the snapshot

	uncompacted []record.Offset // the records that it has read, and that compaction has yet to remove
}

// newReader returns nil unless the node knows the topic.
func (w *world) newReader(n *simNode, topic string) *simReader {
	r := &simReader{oracle: w.o, n: n, c: n.r.Topics(), engine: n.engine()}
	if r.engine != nil {
		r.since = r.engine.Applied()
	}
	t, err := r.c.Find(topic)
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil || !n.alive.Load() || r.found != nil {
		return nil
	}
	r.t, r.want = t, r.model.topics[t.ID-1]
	if !r.want.isSamePlace(r.want.offsetFrom(t.Position), t.Next) {
		r.violateLocked("next", "%s shows %d records of %s at position %d, and there are %d", n.id, t.Next, t.Name, t.Position, r.want.offsetFrom(t.Position))
		return nil
	}
	return r
}

func (t *simTopic) offsetFrom(position record.Position) record.Offset {
	return record.Offset(sort.Search(len(t.records), func(i int) bool { return t.records[i].isFrom(position) }))
}

// isBehind reports whether the node lacks a pack, or has yet to learn what became of the records before its log.
func (n *simNode) isBehind() bool {
	c := n.r.Topics()
	return len(c.Packs.Missing(c.View().Runs)) > 0 || uint64(c.View().LogFloor()) < n.r.Log().Start().Offset
}

// watchApplying returns a function that reports whether the node may have been within a batch of entries since. The view changes
// a moment before the log publishes that batch's records. A read by key must then retry, in any topic.
func (r *simReader) watchApplying() (hasApplied func() bool) {
	if r.engine == nil {
		return func() bool { return true }
	}
	applied := r.engine.Applied()
	wasApplying := r.engine.IsApplying()
	return func() bool { return wasApplying || r.engine.IsApplying() || r.engine.Applied() != applied }
}

// try makes a call, and then runs check with mu held. If the call fails, the node must have a reason.
func (r *simReader) try(call func() error, check func()) bool {
	view, isBehind := r.c.View(), r.n.isBehind()
	hasApplied := r.watchApplying()
	err := call()
	isBehind = isBehind || err != nil && (r.n.isBehind() || view != r.c.View() || hasApplied())
	hasRestarted := r.engine == nil || r.engine != r.n.engine()
	if hasRestarted {
		r.since = 0
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case !r.n.alive.Load() || r.found != nil:
	case err == nil:
		check()
		return r.found == nil
	case errors.As(err, new(*commitlog.OutOfRangeError)):
		r.fail(ruleReadable, "%v", err)
	case errors.As(err, new(*pack.BucketError)), errors.Is(err, catalog.ErrRestoring) && (isBehind || r.want.deleted != nil):
		r.counts.Behind++
	case errors.As(err, new(*commitlog.CorruptError)) && len(r.packs.harmed[r.n.id]) > 0:
	case !hasRestarted && !r.n.faulty.Load():
		_, file, line, _ := runtime.Caller(1)
		r.fail(ruleReadable, "%s:%d: %v", path.Base(file), line, err)
	}
	return false
}

func (r *simReader) fail(rule, format string, args ...any) {
	r.violateLocked(rule, "%s, reading %s (id %d, offsets %d to %d): %s", r.n.id, r.t.Name, r.t.ID, r.want.lowest, r.t.Next, fmt.Sprintf(format, args...))
}

// checkFound checks the result of a search for the first retained record that matches; mu is held.
func (r *simReader) checkFound(search string, got record.Offset, matches func(*simRecord) bool) {
	if got > r.t.Next || got < r.t.Next && r.isBelowFloor(got) {
		r.fail(ruleReadable, "%s is %d, which entry %d does not have", search, got, r.since)
	}
	for offset := r.want.lowest; offset < int(min(got, r.t.Next)); offset++ {
		if rec := &r.want.records[offset]; matches(rec) && !r.want.mayLack(record.Offset(offset)) {
			r.fail(ruleReadable, "%s is %d, which skips %d", search, got, offset)
			return
		}
	}
}

// isBelowFloor is false for a hole: a trim to it can only guess its position.
func (r *simReader) isBelowFloor(offset record.Offset) bool {
	return r.want.records[offset].hiddenBy.isBy(r.since) && !r.want.mayLack(offset)
}

func anyRecord(*simRecord) bool { return true }

func (r *simReader) lowest() bool {
	var got record.Offset
	return r.try(func() (err error) { got, err = r.c.Records.Lowest(r.t); return err }, func() {
		r.checkFound("the lowest offset", got, anyRecord)
		if got > 0 && r.want.lowest == 0 && r.t.HasKeys() {
			r.fail(ruleReadable, "compaction has raised the lowest offset to %d", got)
		}
	})
}

// search looks a record up by its position and by its time.
func (r *simReader) search(offset record.Offset) bool {
	r.mu.Lock()
	rec := r.want.records[offset]
	r.mu.Unlock()
	if rec.isGap {
		return true
	}
	var got record.Offset
	return r.try(func() (err error) { got, err = r.c.Records.OffsetFrom(r.t, rec.position); return err }, func() {
		r.checkFound(fmt.Sprint("the offset from position ", rec.position), got, func(x *simRecord) bool { return x.position >= rec.position })
		if got < offset && !r.want.isSamePlace(got, offset) {
			r.fail(ruleReadable, "the position of offset %d leads to %d", offset, got)
		}
	}) && r.try(func() (err error) { got, err = r.c.Records.OffsetAt(r.t, rec.appended); return err }, func() {
		r.checkFound(fmt.Sprint("the offset at the time of ", offset), got, func(x *simRecord) bool { return x.appended >= rec.appended })
		// The log searches the latest times so far, of all topics.
		if got < r.t.Next && !r.want.records[got].isGap && r.model.log[r.want.records[got].position].latest < rec.appended {
			r.fail(ruleReadable, "the time of offset %d leads to %d", offset, got)
		}
	})
}

// read reads once, and moves the offset to where a consumer would continue.
func (r *simReader) read(offset *record.Offset, maxBytes int) bool {
	var batches []record.Batch
	var outside *commitlog.OutOfRangeError
	var clean, horizon record.Offset
	return r.try(func() (err error) {
		clean = r.c.KeysOf(r.t.ID).Clean
		batches, err = r.c.Records.Read(r.t, *offset, maxBytes, func(n int) []byte { return make([]byte, n) })
		horizon = r.c.KeysOf(r.t.ID).Horizon
		if errors.As(err, &outside) && outside.Lowest > uint64(*offset) {
			return nil
		}
		return err
	}, func() {
		if outside != nil {
			*offset = record.Offset(outside.Lowest)
			for r.n.host.w.opt.bucket && *offset < r.t.Next && r.isBelowFloor(*offset) { // see EstimateLowest
				*offset++
			}
			r.checkFound("the start of the range", *offset, anyRecord)
			return
		}
		r.counts.TopicReads++
		if len(batches) == 0 || r.isBelowFloor(*offset) {
			r.fail(ruleReadable, "offset %d has %d batches after entry %d", *offset, len(batches), r.since)
		}
		for _, b := range batches {
			r.checkSparse(&b, clean, horizon, false)
			if !b.Has(*offset) {
				r.fail("committed only", "offset %d comes for %d", b.First, *offset)
			}
			*offset = b.Next()
		}
	})
}

// readPins reads the records that stay below the floor, as queues do.
func (r *simReader) readPins() bool {
	r.mu.Lock()
	pinned := slices.Clone(r.want.pinned)
	r.mu.Unlock()
	for _, offset := range pinned {
		var batches []record.Batch
		read := func() (err error) {
			batches, err = r.c.Records.Read(r.t.WithPins(), offset, 1, func(n int) []byte { return make([]byte, n) })
			r.mu.Lock()
			defer r.mu.Unlock()
			if r.want.records[offset].deletedBy != 0 { // its job has just ended
				return nil
			}
			return err
		}
		if offset < r.t.Next && !r.try(read, func() {
			if r.want.records[offset].deletedBy == 0 && (len(batches) == 0 || !batches[0].Has(offset)) {
				r.fail(ruleKept, "the pinned record %d is missing", offset)
			} else if len(batches) > 0 {
				r.counts.PinnedReads++
				r.checkSparse(&batches[0], 0, r.t.Next, true)
			}
		}) {
			return false
		}
	}
	return true
}

// checkBatch compares a batch with the model's records; mu is held.
func (r *simReader) checkBatch(t *simTopic, b *record.Batch) {
	got := texts(b.Records)
	if len(got) != int(b.Count) || int(b.Next()) > len(t.records) {
		r.fail("committed only", "%q comes for offsets %d to %d of %s", got, b.First, b.Next(), t.name)
		return
	}
	for i, want := range t.records[b.First:b.Next()] {
		isRight := got[i] == want.text && !want.erasedBy.isBy(r.since) || want.erasedBy != 0 && got[i] == want.placeholder()
		isRight = isRight || want.isMadeTombstone(got[i])
		if !isRight || want.position != b.Position+record.Position(i) || want.appended != b.Timestamp {
			r.fail("committed only", "%q comes at position %d, time %d, after entry %d; want %+v", got[i], int(b.Position)+i, b.Timestamp, r.since, want)
		}
	}
}

// checkScanned is checkBatch for a scan, which gets open records, and a hole for aborted ones; mu is held.
func (r *simReader) checkScanned(t *simTopic, b *record.Batch) {
	for _, rec := range t.records[min(int(b.First), len(t.records)):min(int(b.Next()), len(t.records))] {
		if b.IsHole() && rec.abortedBy == 0 || !b.IsHole() && rec.abortedBy.isBy(r.since) {
			r.fail(ruleHidden, "a scan gets a hole: %t, at position %d, which is %+v", b.IsHole(), rec.position, rec.simFate)
		}
	}
	if !b.IsHole() {
		r.checkBatch(t, b)
	}
}

// scan reads the positions [from, to) of all topics, as backups and mirrors do. It calls between after each batch.
func (r *simReader) scan(from, to record.Position, between func()) bool {
	for s := r.c.Records.Scan(nil, from, func(uint64) bool { return true }); from < to; between() {
		b, topic := record.Batch{Position: to}, uint64(0)
		ok := r.try(func() error {
			next, err := s.Peek(to)
			if next != nil {
				b, topic = next.Batch, next.Topic
				s.Advance()
			}
			return err
		}, func() {
			for at := from; at < b.Position; at++ {
				if p := r.model.log[at]; p.record().deletedBy == 0 && !p.topic.mayLack(record.Offset(p.offset)) {
					r.fail(ruleReadable, "a scan goes from position %d to %d, and skips %d", from, b.Position, at)
				}
			}
			if b.PositionAfter() <= from {
				r.fail(ruleReadable, "a scan goes from position %d back to %d", from, b.Position)
			} else if topic != 0 {
				r.checkScanned(r.model.topicByID(topic), &b)
			}
		})
		from = b.PositionAfter()
		if !ok {
			return false
		}
	}
	return true
}

// topicReader reads on any node, at times with a snapshot that tasks have overtaken.
func (w *world) topicReader(rng *rand.Rand) {
	for w.pause(time.Duration(20+rng.IntN(300)) * time.Millisecond) {
		if up := w.up(); len(up) > 0 {
			w.readRandomly(rng, up[rng.IntN(len(up))], func() {
				if rng.IntN(60) == 0 {
					w.pause(time.Duration(rng.IntN(2000)) * time.Millisecond)
				}
			})
		}
	}
}

// readWhileRecordsMove races with the nodes that apply a swap, restore a checkpoint or remove a pack.
func (w *world) readWhileRecordsMove(rng *rand.Rand) {
	for {
		select {
		case n := <-w.o.packs.moving:
			w.readRandomly(rng, n, func() {})
		case <-w.stop:
			return
		}
	}
}

func (w *world) readRandomly(rng *rand.Rand, n *simNode, between func()) {
	w.readPartition(rng, n, []string{simName(rng), simJobs}[rng.IntN(4)/3], between)
}

// readPartition makes a few random reads of one snapshot.
func (w *world) readPartition(rng *rand.Rand, n *simNode, name string, between func()) {
	r := w.newReader(n, name)
	if r == nil || r.t.Next == 0 {
		return
	}
	nearEnd := func(end uint64) uint64 { return end - 1 - rng.Uint64N(min(end, 16<<rng.IntN(8))) }
	between()
	r.readPins()
	for i := 0; i < 3 && r.t.HasKeys(); i++ {
		r.readKey(randomQuery(rng, r.t.Next))
	}
	r.read(new(record.Offset(nearEnd(uint64(r.t.Next)))), 1<<rng.IntN(12))
	between()
	switch rng.IntN(3) {
	case 0:
		r.lowest()
	case 1:
		r.search(record.Offset(nearEnd(uint64(r.t.Next))))
	default:
		from := record.Position(nearEnd(uint64(r.t.Position)))
		r.scan(from, min(from+20, r.t.Position), between)
	}
}

// readAllTopics checks that a node has exactly the topics of the model, and reports whether it has served all their records.
func (w *world) readAllTopics(n *simNode) bool {
	for _, name := range slices.Concat([]string{simJobs, simJobs + record.DeadSuffix}, simNames, simPartitionNames()) {
		r := w.newReader(n, name)
		w.o.mu.Lock()
		if want := w.o.model.topic(name); (want == nil) != (r == nil) || want != nil && want != r.want {
			w.o.violateLocked("cluster recovers", "%s does not have the newest state of topic %s", n.id, name)
		}
		w.o.mu.Unlock()
		if r == nil {
			continue
		}
		for offset := record.Offset(0); offset < r.t.Next; {
			if !r.search(offset) || !r.read(&offset, 1<<10) {
				return false
			}
		}
		if !r.lowest() || !r.readPins() || name == record.DefaultTopic && !r.scan(0, r.t.Position, func() {}) {
			return false
		}
	}
	return true
}
