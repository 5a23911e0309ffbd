package packer

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

const (
	kindFlush   = "flush"
	kindMerge   = "merge"
	kindRewrite = "rewrite"
	kindIndex   = "index"
	kindCompact = "compact"
)

// task is what the leader plans to do next.
type task struct {
	kind     string
	to       record.Position // of a flush
	frozen   *machine.Frozen // of a flush for a restore point
	runs     manifest.Runs   // of a merge or rewrite
	reuse    func(manifest.File) bool
	isUrgent bool
	isScarce bool         // the next flush must wait for the removal of this one's segment, or it would take the ballast
	cost     int64        // the space that it needs; 0 if that is certain to be there
	topic    uint64       // see Shortage
	space    func() Space // for a compaction, which learns its cost while it runs
	done     func()       // called after its success; may be nil
}

// id identifies a task across its retries. It is zero without runs.
func (t *task) id() (n manifest.Number) {
	if t.runs != nil {
		n = t.runs[0].Index.Number
	}
	return n
}

// retry delays a task that has failed, while others go on.
type retry struct {
	failures int
	at       time.Time
}

// leader runs the tasks of one term, one at a time.
type leader struct {
	*Packer
	last    manifest.Number // of its newest file or swap
	retries map[manifest.Number]retry
	turns   map[string]time.Time // by kind; see hasTurn
	flushes flushPolicy
	purge   purgeRound
	trial   trial
	keys    keyWork
	flushAt time.Time // see task.isScarce
	fitAt   time.Time // when there was last no shortage
	// needsSwap asks for a swap even without a task. That makes the files of a failed task obsolete, and gives a member
	// the entry that it needs to end its segment.
	needsSwap bool
	// hasPutOffWork is set if the last step has left a task that is due, or has not looked for all kinds of tasks.
	hasPutOffWork bool
}

func (l *leader) step(ctx context.Context) (again bool) {
	c := l.Node.Cluster()
	if !c.IsLeader {
		l.lastFailure.Store(nil)
		l.awaitsVoters.Store(false)
		l.awaitsTransaction.Store(false)
		l.shortage.Store(nil)
		l.throttle.progress.Store(nil)
		l.Metrics.unindexed.Set(0)
		return false
	}
	if c.Term != l.last.Term {
		l.beginTerm(c.Term)
	}
	// The hold keeps retention from removing the segments that a flush is reading.
	hold := l.Catalog.Holds.Hold()
	defer hold.Release()
	disk := l.Node.Disk()
	l.takeFlushRequests(hold.View)
	purged := l.advancePurge(hold.View)
	// Nodes remove the files of an unfinished task only once a swap with a higher number is committed (S4). If disks
	// are short, an earlier leader's leftovers may take the space that the next task needs. So commit an empty swap
	// first.
	mayHaveLeftovers := disk.IsShort && hold.Last.Term < c.Term
	if purged > 0 || l.needsSwap || mayHaveLeftovers {
		swap := manifest.Swap{Last: l.nextNumber(), Purged: purged}
		err := l.Node.Propose(ctx, &swap, c.Voters) // it has no files to confirm
		l.needsSwap = err != nil
		return err == nil
	}
	if l.preparePoint(ctx, hold.View, c.Voters) {
		return true
	}
	l.beginPurgePass(hold.View, disk)
	l.hasPutOffWork = time.Now().Before(l.keys.surveyAt) // the survey pauses
	l.survey(hold.View, disk)
	return l.runNextTask(ctx, hold.View, disk, c.Voters)
}

// beginTerm forgets all plans, since another leader may have changed the manifest meanwhile.
func (l *leader) beginTerm(term uint64) {
	*l = leader{
		Packer:  l.Packer,
		last:    manifest.Number{Term: term}, // a term has one leader, so no two files get the same number (S4)
		retries: make(map[manifest.Number]retry),
		turns:   make(map[string]time.Time),
		keys:    keyWork{stuck: make(map[uint64]time.Time)},
		fitAt:   time.Now(),
	}
}

// takeFlushRequests notes how far FlushTo, FlushSoon and the index of keys need the log packed.
func (l *leader) takeFlushRequests(v *catalog.View) {
	requested := record.Position(l.flushTo.Swap(0))
	l.flushes.urgentTo = max(l.flushes.urgentTo, requested)
	if l.isFlushDue.Swap(false) {
		l.flushes.urgentTo = l.Catalog.NextPosition()
		l.needsSwap = true // a member's purge needs an entry to end its segment, even with nothing to pack
	}
	_, l.keys.needsFlush = l.Catalog.Keys.UnpackedKeys()
	if l.keys.needsFlush && v.Packed >= l.flushes.urgentTo {
		l.flushes.urgentTo = l.Catalog.NextPosition()
	}
}

// runNextTask runs the first task that is due and fits on the disks, and reports whether there was one.
func (l *leader) runNextTask(ctx context.Context, v *catalog.View, disk Disk, voters []string) bool {
	isIdle := l.purge.index <= v.Purged
	var least Shortage
	for t, lacking := range l.tasks(ctx, v, disk, voters) {
		isIdle = false
		l.hasPutOffWork = true
		switch {
		case t.kind == kindFlush && time.Now().Before(l.flushAt):
			// The nodes have yet to remove the last flush's segment, so this one would take the ballast.
			l.noteShortage(Shortage{})
			return false
		case l.readsBucket(t) && l.mustFlushFirst(v, disk):
			// Tasks run one at a time, so a slow bucket would delay the flush, and then produces (B5).
		case lacking > 0:
			if least.Bytes == 0 || lacking < least.Bytes {
				least = Shortage{lacking, t.topic}
			}
		case time.Now().Before(l.retries[t.id()].at):
			// A task that keeps failing must not stop the work on other runs.
		default:
			l.takeTurn(ctx, v, t)
			l.noteShortage(Shortage{})
			return true
		}
	}
	if isIdle {
		l.lastFailure.Store(l.keys.failure)
		clear(l.retries)
	}
	// No task is due or can run. Lift the throttle, since slowing producers helps only while flushes succeed (S9).
	l.throttle.progress.Store(nil)
	l.noteShortage(least)
	return false
}

// takeTurn runs a task. For twice as long as that took, tasks of its kind then lose their priority; see hasTurn.
func (l *leader) takeTurn(ctx context.Context, v *catalog.View, t *task) {
	began := time.Now()
	readsBucket := l.readsBucket(t) // afterwards, removed inputs would look evicted
	err := l.run(ctx, v, t)
	l.note(ctx, t, err)
	if t.kind == kindFlush {
		l.noteFlush(v, began, err)
	}
	if err == nil {
		l.purge.worked += time.Since(began)
	}
	l.turns[t.kind] = time.Now().Add(2 * time.Since(began))
	if readsBucket {
		l.turns[BucketMember] = l.turns[t.kind]
	}
}

// mustFlushFirst reports whether tasks that read the bucket have to wait for a flush.
func (l *leader) mustFlushFirst(v *catalog.View, disk Disk) bool {
	if l.isBrakeNear() && !disk.IsShort {
		return true
	}
	return !l.hasTurn(BucketMember) && l.isFlushWaiting(v)
}

// readsBucket reports whether a task may have to wait for the bucket.
func (l *leader) readsBucket(t *task) bool {
	return slices.ContainsFunc(t.runs, func(r manifest.Run) bool { return slices.ContainsFunc(r.Packs, l.packs.IsEvicted) })
}

// isBrakeNear reports whether the index of unpacked keys is close to its limit, at which produces to topics with keys
// must wait for a flush.
func (p *Packer) isBrakeNear() bool {
	rows, _ := p.Catalog.Keys.UnpackedKeys()
	return rows >= (catalog.KeysToFlush+catalog.MaxUnpackedKeys)/2
}

var errGaveWay = errors.New("the bucket is too slow for the rate of new keys, so the task has given way to a flush")

// giveWay cancels a task that reads the bucket once the index of unpacked keys nears its limit. The flush that shortens
// the index cannot run beside the task, and no produce may wait for the bucket (B5).
func (p *Packer) giveWay(ctx context.Context, end context.CancelCauseFunc) {
	for wait.Sleep(ctx, tickInterval/10) == nil {
		if p.isBrakeNear() && !p.Node.Disk().IsShort {
			end(errGaveWay)
		}
	}
}

func (l *leader) isFlushWaiting(v *catalog.View) bool {
	return v.LogFloor() < l.flushes.urgentTo || len(l.unpackedStarts(v)) >= flushSegments
}

// hasTurn reports whether a kind of task may go ahead of the others. After a task of 10 s, for example, its kind has no
// turn for 20 s.
func (l *leader) hasTurn(kind string) bool { return time.Now().After(l.turns[kind]) }

func (l *leader) noteShortage(s Shortage) {
	if s.Bytes == 0 {
		l.fitAt = time.Now()
		l.shortage.Store(nil)
	} else if time.Since(l.fitAt) >= shortageDelay {
		l.lastFailure.Store(new("no task fits: free " + syntax.CompactSize(uint64(s.Bytes)) + " on the leader and a majority, or trim a topic, which loses its records"))
		previous := l.shortage.Swap(&s)
		if previous == nil {
			l.Logger.Warn("packing lacks disk space; free some on the leader and a majority, or trim a topic, which loses its records", "bytes", s.Bytes)
		}
	}
}

func (l *leader) nextNumber() manifest.Number {
	l.last.Counter++
	return l.last
}

// run builds the output of a task, has it confirmed, and commits the swap.
func (l *leader) run(ctx context.Context, v *catalog.View, t *task) error {
	before := l.last
	work, end := context.WithCancelCause(ctx)
	defer end(nil)
	if l.readsBucket(t) {
		go l.giveWay(work, end)
	}
	builder := l.newTask(work, v, t.isUrgent)
	s, err := l.build(builder, v, t)
	// If the task fails from here on, its files stay on the disks until another swap passes their numbers (S4).
	l.needsSwap = l.last != before
	if err != nil {
		return cmp.Or(context.Cause(work), err)
	}
	s.Last = l.nextNumber()
	// The index is read after the build, so members verify with a state that has every deletion that the task has seen
	// (S2).
	req := &request{op: opConfirm, swap: s, applied: l.Node.Applied(), isUrgent: t.isUrgent || l.IsThrottling()}
	// The leader can normally verify with the hashes that it computed while it built. A compaction and a restore point
	// build with other rules than the current state's, so the leader verifies those from scratch, as a follower does.
	if t.kind != kindCompact && t.frozen == nil && len(s.Output) > 0 {
		req.built = builder
	}
	confirmed, err := l.gather(work, req)
	if err != nil {
		return cmp.Or(context.Cause(work), err)
	}
	if err := l.Node.Propose(ctx, &s, confirmed); err != nil {
		return err
	}
	l.needsSwap = false
	for f := range s.Output.Files {
		if f.Compare(before) > 0 {
			l.Metrics.written.Add(float64(f.Size))
		}
	}
	l.Logger.Debug("packs changed", "task", &s)
	if t.isScarce && s.Output.Size() > l.SegmentBytes/8 {
		l.flushAt = time.Now().Add(tickInterval / 2)
	}
	return nil
}

func (l *leader) build(work *pack.Task, v *catalog.View, t *task) (manifest.Swap, error) {
	l.isBuilding.Store(true)
	defer l.isBuilding.Store(false)
	work.NextNumber = l.nextNumber
	// Index only the topics that the run's key file already covers. Adding a topic that got keys later needs space,
	// which could keep a rewrite from freeing a full disk.
	if len(t.runs) == 1 && t.kind != kindIndex {
		work.KeysAsOf = t.runs[0].Index.Planned
	}
	switch {
	case t.frozen != nil:
		// The current rules could drop records that the restore point's state still retains (B2).
		work.Rules = t.frozen.Rules
		work.Planned = t.frozen.Index
		return l.packs.Flush(work, l.Catalog.Records.UnpackedAsStored(max(v.Packed, t.frozen.LogFloor), t.to, work.Rules), v.Packed, t.to, pack.FlushBytes)
	case t.kind == kindFlush:
		return l.packs.Flush(work, l.Catalog.Records.UnpackedAsStored(v.LogFloor(), t.to, work.Rules), v.Packed, t.to, pack.FlushBytes)
	case t.kind == kindCompact:
		return l.compact(v, t, work)
	case t.runs[0].To <= v.Lowest:
		// A wholly deleted run goes unread, so that a lost or corrupt file cannot keep it.
		return manifest.Swap{Inputs: []manifest.Number{t.id()}}, nil
	}
	return l.packs.Merge(work, t.runs, t.reuse)
}

// note records the result of a task.
func (l *leader) note(ctx context.Context, t *task, err error) {
	if err == nil || errors.Is(err, errNoSwap) {
		if t.done != nil {
			t.done()
		}
		if err == nil {
			l.Metrics.tasks.WithLabelValues(t.kind).Inc()
		}
		delete(l.retries, t.id())
		if len(l.retries) == 0 {
			l.lastFailure.Store(l.keys.failure)
		}
		return
	}
	r := l.retries[t.id()]
	l.retries[t.id()] = retry{r.failures + 1, time.Now().Add(wait.Doubled(tickInterval/2, r.failures, 30*time.Second))}
	if ctx.Err() != nil || !l.Node.Cluster().IsLeader {
		return
	}
	l.Metrics.failures.Inc()
	if t.kind == kindCompact && t.runs != nil && l.keys.skipAfter(&t.runs[0], err) {
		delete(l.retries, t.id())
	}
	l.lastFailure.Store(new(t.kind + ": " + err.Error()))
	if r.failures%10 == 2 { // a restart of a peer may cost one or two
		l.Logger.Warn("packing fails; the leader keeps trying", "task", t.kind, "err", err)
	}
}
