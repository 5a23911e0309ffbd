package packer

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

const (
	// rebuildDelay is how long the leader tries to fetch a key file before it builds another.
	rebuildDelay = 2 * tickInterval
	// passInterval is the longest pause between two passes over a topic that has new records.
	passInterval = 24 * time.Hour
	// After a survey of all topics with keys, the next one waits surveyPauses times as long as it took.
	surveyPauses = 50
	// A pass tries a run passAttempts times. Then it skips that run for the topics that caused the failure. The next
	// pass of those topics waits stuckPauses times as long as this one took, and at least minStuckPause.
	passAttempts  = 3
	stuckPauses   = 4
	minStuckPause = 5 * time.Second
	// maxClockLead is how far in the future the stored time of a topic's last pass may lie. A later time comes from a
	// leader with a wrong clock, and makes a pass due that replaces it.
	maxClockLead = time.Hour
	// floorFlushPause is the shortest time between two flushes for floors that await a pass.
	floorFlushPause = 5 * time.Second
)

// keyWork is what a leader remembers about topics with keys.
type keyWork struct {
	needsFlush   bool // the index in memory is large
	surveyAt     time.Time
	floorFlushAt time.Time                // see floorFlushPause
	unindexed    map[manifest.Number]bool // the indexes of runs that lack some topic's keys
	awaited      map[manifest.Number]bool // those of them for which retention or a former compaction waits
	missingSince time.Time                // since when this node lacks a key file; zero: it has all
	pass         pass
	paused       *pass                // continues after the pass of a purge; nil: the current pass is an ordinary one
	stuck        map[uint64]time.Time // when the topics that have skipped a run may try again
	rests        map[uint64]rest      // by topic
	failure      *string              // why the last of them did; nil: there is none
}

func (w *keyWork) isUnindexed(run manifest.Run) bool { return w.unindexed[run.Index.Number] }

// pass is one round of compaction: it visits each run, oldest first, and removes the replaced and deleted records of
// some topics. It lives only in the leader's memory. The next leader begins again, but finds nothing to rewrite in the
// runs that are done.
type pass struct {
	topics   []passTopic // nil: there is no pass
	from, to record.Position
	began    time.Time
	failures int             // in succession
	suspects map[uint64]bool // the topics at fault if the current task fails
	lastID   uint64
}

// passTopic is the plan of a pass for one topic. Records below through are compacted, and tombstones below horizon are
// removed.
type passTopic struct {
	id               uint64
	mode             record.KeyMode
	coversPins       bool
	nullsSince       uint64
	lag              time.Duration
	through, horizon record.Offset
	keepsLast        bool            // the horizon spares an expired tombstone, because that is the last record
	skipsTo          record.Position // the end of the last run that it has skipped; then it does not become clean
	isHiding         bool            // see pack.Removal.Hiding
	progress         uint64          // leader.progressOf when a pass was planned that may remove all tombstones; otherwise 0
}

// compacted returns the topic as the swaps of the pass name it, with its progress so far.
func (p *passTopic) compacted(t *catalog.Topic) manifest.Compacted {
	return manifest.Compacted{Compaction: t.Keys.Compaction, Topic: p.id, Mode: p.mode, CoversPins: p.coversPins, NullsSince: p.nullsSince}
}

// survey finds the runs to index, and the topics of the next pass.
func (l *leader) survey(v *catalog.View, disk Disk) {
	w := &l.keys
	began := time.Now()
	if began.Before(w.surveyAt) {
		return
	}
	w.unindexed = make(map[manifest.Number]bool)
	w.awaited = make(map[manifest.Number]bool)
	ids := l.Catalog.Keys.KeyedTopics()
	next := pass{from: v.Packed, to: v.Packed, began: began, lastID: w.pass.lastID}
	outdated := sync.OnceValue(l.Outdated)
	at, _ := slices.BinarySearch(ids, next.lastID+1) // topics take turns if too many are due
	for _, id := range slices.Concat(ids[at:], ids[:at]) {
		t, err := l.Catalog.FindID(id)
		canJoin := err == nil && w.pass.topics == nil && len(next.topics) < manifest.MaxCompacted
		// Compaction sees only key files. It would leave the records of an unindexed run, and still call the topic clean.
		for i := range v.Unindexed(&t) {
			w.unindexed[v.Runs[i].Index.Number] = true
			canJoin = false
			// A topic that was compacted before must not stop for lack of space, or nothing might free a full disk.
			if t.AwaitsPass() || t.HasOutdatedRows(&v.Runs[i]) {
				w.awaited[v.Runs[i].Index.Number] = true
			}
		}
		if !canJoin || began.Before(w.stuck[id]) {
			continue
		}
		if due, ok := l.planPass(v, &t, outdated(), disk); ok {
			next.topics = append(next.topics, due)
			next.from = min(next.from, t.CompactionFloor())
			next.lastID = id
		} else {
			delete(w.stuck, id)
			l.flushForFloor(v, &t)
		}
	}
	if w.pass.topics == nil {
		maps.DeleteFunc(w.stuck, func(id uint64, _ time.Time) bool { return l.Catalog.KeysOf(id).Since == 0 })
		w.pass = next
		if len(w.stuck) == 0 {
			w.failure = nil
		}
	}
	l.Metrics.unindexed.Set(float64(len(w.unindexed)))
	w.surveyAt = time.Now().Add(min(surveyPauses*time.Since(began), time.Minute))
}

// flushForFloor asks for a flush if the floor of t waits for tombstones to take effect (K3), and those are still in the
// log. A pass sees only packs, and an ordinary flush might come long after the records should have expired.
func (l *leader) flushForFloor(v *catalog.View, t *catalog.Topic) {
	needsFlush := t.AwaitsPass() && t.PositionAfter > v.Packed && !l.waitsForLag(v, t)
	if needsFlush && time.Now().After(l.keys.floorFlushAt) {
		l.flushes.urgentTo = l.Catalog.NextPosition()
		l.keys.floorFlushAt = time.Now().Add(floorFlushPause)
	}
}

// passTask returns the next task of the current pass, or nil if there is no pass. The last task has no run: it only
// raises the clean offsets.
func (l *leader) passTask(v *catalog.View, disk Disk, space func() Space) *task {
	p := &l.keys.pass
	if p.topics == nil {
		return nil
	}
	t := &task{kind: kindCompact, isUrgent: len(l.purge.passes) > 0 || disk.IsShort || len(l.unpackedStarts(v)) >= urgentSegments, space: space}
	if runs := v.Runs.Between(p.from, p.to); len(runs) > 0 {
		t.runs = runs[:1]
	}
	return t
}

// passTopics yields the topics that are still in the pass, with their current state. A topic leaves the pass for good
// if its plan no longer holds: its mode of keys or its cover of pins has changed, its null values have become tombstones, its
// lag has risen, a topic block disputes it, or a mirror has raised its clean offset beyond the plan.
func (l *leader) passTopics(yield func(passTopic, *catalog.Topic) bool) {
	p := &l.keys.pass
	outdated := l.Outdated()
	for i := range p.topics {
		t, _ := l.Catalog.FindID(p.topics[i].id)
		t.Keys = l.Catalog.KeysOf(t.ID)
		// If tombstone_age was raised during the pass, later runs keep their tombstones. Lower the planned horizon too,
		// or endPass would treat those as removed.
		p.topics[i].horizon = min(p.topics[i].horizon, l.maxHorizon(&t, outdated))
		hasNewRules := t.Config.Keys != p.topics[i].mode || t.Keys.CoversPins() != p.topics[i].coversPins || t.Config.CompactionLag > p.topics[i].lag
		hasNewTombstones := t.Keys.Nulls.Since != p.topics[i].nullsSince
		if hasNewRules || hasNewTombstones || t.Keys.Clean > p.topics[i].through || l.isDisputed(&t, outdated) {
			p.topics[i].id = 0 // it misses this run, so it must not become clean
			continue
		}
		if !yield(p.topics[i], &t) {
			return
		}
	}
}

// errNoSwap ends a task that has found nothing to do.
var errNoSwap = errors.New("the task needs no swap")

// compact builds a task of the pass.
func (l *leader) compact(v *catalog.View, t *task, work *pack.Task) (s manifest.Swap, _ error) {
	p := &l.keys.pass
	l.publishLags()
	if t.runs == nil {
		// The clean offsets rise only after the last run. Otherwise a tombstone could expire while a run still has a
		// record that it deletes (K2).
		t.done = l.keys.forgetPass
		return l.endPass(v), nil
	}
	run := &t.runs[0]
	removal, err := l.findRemoval(v, run, work)
	if err != nil {
		return s, err
	}
	p.noteHiding(removal.Hiding)
	t.done = func() {
		p.failures = 0
		// After a partial removal the pass repeats the run, or the topic would become clean with records left to remove.
		if !removal.IsPartial {
			p.from = run.To
		}
	}
	if removal.Topics == nil {
		return s, errNoSwap
	}
	var gains map[manifest.Number]int64
	gains, p.suspects, err = l.packs.Gains(run, removal)
	if len(p.suspects) == 0 {
		for i := range removal.Topics {
			p.suspects[removal.Topics[i].Topic] = true
		}
	}
	if err != nil {
		return s, err
	}
	replaced, cost := cheapest(run, gains, func() int64 { return l.budget(t.space()) })
	reuse := func(f manifest.File) bool { return !slices.Contains(replaced, f) }
	// The task does not rewrite the reused packs, so their records stay. Take them out of the removal, or the new key
	// file would lack records that still exist.
	if err := l.packs.Spare(run, removal, reuse); err != nil {
		return s, err
	}
	work.Rules = removal.Apply(work.Rules)
	cost += run.Index.Size + l.packs.KeysCost(run, work.Rules, work.KeysAsOf)
	if cost > t.space().Free {
		return s, lackError(cost - t.space().Free)
	}
	s, err = l.packs.Merge(work, t.runs, reuse)
	for _, c := range removal.Topics {
		// The removal's horizon covers only this run's tombstones. Never lower the topic's horizon, or a slow reader
		// would not learn that it has missed the tombstones of other runs (K2).
		c.Horizon = max(c.Horizon, l.Catalog.KeysOf(c.Topic).Horizon)
		s.Compacted = append(s.Compacted, c)
	}
	return s, err
}

// findRemoval returns what the pass removes from a run.
func (l *leader) findRemoval(v *catalog.View, run *manifest.Run, work *pack.Task) (_ *pack.Removal, failed error) {
	var topics []manifest.Compacted
	visitors := make(map[uint64]bool)
	unreadable := make(map[uint64]bool)
	for due, t := range l.passTopics {
		if run.To <= max(due.skipsTo, t.CompactionFloor()) || t.PositionAfter <= run.From {
			continue
		}
		lowest, err := l.Catalog.Records.Lowest(*t)
		visitors[t.ID] = true
		if err != nil {
			unreadable[t.ID] = true
			failed = err
		}
		c := due.compacted(t)
		c.Through = due.through
		c.Horizon = max(c.Horizon, due.horizon)
		c.Floor = max(c.Floor, t.Floor)
		c.Lowest = max(c.Lowest, lowest)
		topics = append(topics, c)
	}
	l.keys.pass.suspects = unreadable
	if failed != nil || topics == nil {
		return new(pack.Removal), failed
	}
	l.keys.pass.suspects = visitors
	return l.packs.FindRemovalIn(&v.Manifest, len(v.Runs.Between(0, run.From)), topics, l.Catalog.Siblings, work.Pace)
}

// skipAfter notes that a task of the pass has failed. After passAttempts failures, or at once for lack of space, it
// makes the topics at fault skip this run, and returns true. The pass then goes on, and later runs may free the space.
func (w *keyWork) skipAfter(run *manifest.Run, err error) bool {
	p := &w.pass
	p.failures++
	if p.failures < passAttempts && !errors.As(err, new(lackError)) {
		return false
	}
	for i := range p.topics {
		if p.suspects[p.topics[i].id] {
			p.topics[i].skipsTo = run.To
		}
	}
	p.failures = 0
	w.failure = new(kindCompact + ": " + err.Error())
	return true
}

// forgetPass drops the pass that has ended, and continues a paused one. It delays the next pass of each topic that has
// skipped a run.
func (w *keyWork) forgetPass() {
	w.noteRests()
	for _, t := range w.pass.topics {
		delete(w.stuck, t.id)
		if t.skipsTo > 0 {
			w.stuck[t.id] = time.Now().Add(max(stuckPauses*time.Since(w.pass.began), minStuckPause))
		}
	}
	w.pass = pass{lastID: w.pass.lastID}
	if w.paused != nil {
		w.pass = *w.paused
		w.paused = nil
	}
}

// endPass returns the swap that ends a pass by raising the clean offsets. It also stores each topic's size, since the
// next pass is due when that has doubled. The size leaves out what was packed during the pass. Otherwise uncompacted
// records would count, and each pass would wait longer than the last.
func (l *leader) endPass(v *catalog.View) (s manifest.Swap) {
	sizes := l.packs.Measure(v.Runs.Between(0, l.keys.pass.to), l.rules()).Topics
	now := l.Guarded.Await().Stamp.UnixNano()
	for due, t := range l.passTopics {
		// A skipped run may still have records to remove, so the topic is not clean.
		if due.skipsTo > 0 {
			continue
		}
		c := due.compacted(t)
		// A time from a clock that was ahead would keep the tombstones until then.
		c.AgingSince = min(c.AgingSince, now)
		c.Clean = due.through
		c.PassedAt = now
		c.Size = sizes[due.id]
		due.updateTimer(&c.Compaction, t.Keys.TombstoneEnd, now)
		s.Compacted = append(s.Compacted, c)
	}
	return s
}
