package packer

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/syntax"
	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/machine"
	"github.com/logd-io/logd/pkg/replica/manifest"
	"github.com/logd-io/logd/pkg/replica/pack"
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

// key identifies a task across its retries. It is zero without runs.
func (t *task) key() (n manifest.Number) {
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
	// needsSwap is set if a failed task may have left files, or a member needs an entry.
	needsSwap bool
}

func (l *leader) step(ctx context.Context) (again bool) {
	c := l.Node.Cluster()
	if !c.IsLeader {
		l.lastFailure.Store(nil)
		l.shortage.Store(nil)
		l.Metrics.unindexed.Set(0)
		return false
	}
	if c.Term != l.last.Term {
		*l = leader{Packer: l.Packer, last: manifest.Number{Term: c.Term}, retries: make(map[manifest.Number]retry), turns: make(map[string]time.Time), fitAt: time.Now()}
		l.keys.stuck = make(map[uint64]time.Time)
	}
	hold := l.Catalog.Hold()
	disk := l.Node.Disk()
	defer hold.Release()
	l.flushes.urgentTo = max(l.flushes.urgentTo, record.Position(l.flushTo.Swap(0)))
	if l.isFlushDue.Swap(false) {
		l.flushes.urgentTo = l.Catalog.NextPosition()
		l.needsSwap = true
	}
	_, l.keys.needsFlush = l.Catalog.UnpackedKeys()
	if l.keys.needsFlush && hold.Packed >= l.flushes.urgentTo {
		l.flushes.urgentTo = l.Catalog.NextPosition()
	}
	purged := l.advancePurge(hold.View)
	if purged > 0 || l.needsSwap || disk.IsShort && hold.Last.Term < c.Term { // an earlier leader may have left files
		l.needsSwap = l.Node.Propose(ctx, &manifest.Swap{Last: l.nextNumber(), Purged: purged}, c.Voters) != nil
		return !l.needsSwap
	}
	if l.preparePoint(ctx, hold.View, c.Voters) {
		return true
	}
	l.beginPurgePass(hold.View, disk)
	l.survey(hold.View, disk)
	isIdle := l.purge.index <= hold.Purged
	var least Shortage
	defer func() { l.noteShortage(least) }()
	for t, lacking := range l.tasks(ctx, hold.View, disk, c.Voters) {
		isIdle = false
		switch {
		case t.kind == kindFlush && time.Now().Before(l.flushAt):
			least = Shortage{}
			return false
		case l.readsBucket(t) && (l.isBrakeNear() && !disk.IsShort || !l.hasTurn(BucketMember) && l.isFlushWaiting(hold.View)):
		case lacking == 0 && !time.Now().Before(l.retries[t.key()].at):
			least = Shortage{}
			began := time.Now()
			readsBucket := l.readsBucket(t)
			err := l.run(ctx, hold.View, t)
			l.note(ctx, t, err)
			if err == nil {
				l.purge.worked += time.Since(began)
			}
			l.turns[t.kind] = time.Now().Add(2 * time.Since(began))
			if readsBucket {
				l.turns[BucketMember] = l.turns[t.kind]
			}
			return true
		case lacking > 0 && (least.Bytes == 0 || lacking < least.Bytes):
			least = Shortage{lacking, t.topic}
		}
	}
	if isIdle {
		l.lastFailure.Store(l.keys.failure)
		clear(l.retries)
	}
	return false
}

// readsBucket reports whether a task may have to wait for the bucket.
func (l *leader) readsBucket(t *task) bool {
	return slices.ContainsFunc(t.runs, func(r manifest.Run) bool { return slices.ContainsFunc(r.Packs, l.packs.IsEvicted) })
}

// isBrakeNear reports whether produces with keys will soon have to wait for a flush.
func (p *Packer) isBrakeNear() bool {
	rows, _ := p.Catalog.UnpackedKeys()
	return rows >= (catalog.KeysToFlush+catalog.MaxUnpackedKeys)/2
}

var errGaveWay = errors.New("the bucket is too slow for the rate of new keys, so the task has given way to a flush")

// giveWay ends a task that reads the bucket, before produces would wait for it (B5).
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

// hasTurn reports whether a kind of task may go ahead of the others. It gives way for twice as long as it took.
func (l *leader) hasTurn(kind string) bool { return time.Now().After(l.turns[kind]) }

func (l *leader) noteShortage(s Shortage) {
	if s.Bytes == 0 {
		l.fitAt = time.Now()
		l.shortage.Store(nil)
	} else if time.Since(l.fitAt) >= shortageDelay {
		l.lastFailure.Store(new("no task fits: free " + syntax.CompactSize(uint64(s.Bytes)) + " on the leader and a majority, or trim a topic, which loses its records"))
		if l.shortage.Swap(&s) == nil {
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
	s, err := l.build(work, v, t)
	l.needsSwap = l.last != before
	if err != nil {
		return cmp.Or(context.Cause(work), err)
	}
	s.Last = l.nextNumber()
	confirmed, err := l.gather(work, &request{op: opConfirm, swap: s, applied: l.Node.Applied(), isUrgent: t.isUrgent})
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

func (l *leader) build(ctx context.Context, v *catalog.View, t *task) (manifest.Swap, error) {
	l.isBuilding.Store(true)
	defer l.isBuilding.Store(false)
	work := l.newTask(ctx, v, t.isUrgent)
	work.NextNumber = l.nextNumber
	if len(t.runs) == 1 && t.kind != kindIndex {
		work.KeysAsOf = t.runs[0].Index.Planned
	}
	switch {
	case t.frozen != nil:
		work.Rules = t.frozen.Rules
		work.Planned = t.frozen.Index
		return l.packs.Flush(work, l.Catalog.Unpacked(max(v.Packed, t.frozen.LogFloor), t.to, work.Rules), v.Packed, t.to, pack.FlushBytes)
	case t.kind == kindFlush:
		return l.packs.Flush(work, l.Catalog.Unpacked(v.LogFloor(), t.to, work.Rules), v.Packed, t.to, pack.FlushBytes)
	case t.kind == kindCompact:
		return l.compact(v, t, work)
	case t.runs[0].To <= v.Lowest:
		return manifest.Swap{Inputs: []manifest.Number{t.key()}}, nil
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
		delete(l.retries, t.key())
		if len(l.retries) == 0 {
			l.lastFailure.Store(l.keys.failure)
		}
		return
	}
	r := l.retries[t.key()]
	l.retries[t.key()] = retry{r.failures + 1, time.Now().Add(wait.Doubled(tickInterval/2, r.failures, 30*time.Second))}
	if ctx.Err() != nil || !l.Node.Cluster().IsLeader {
		return
	}
	l.Metrics.failures.Inc()
	if t.kind == kindCompact && t.runs != nil && l.keys.skipAfter(&t.runs[0], err) {
		delete(l.retries, t.key())
	}
	l.lastFailure.Store(new(t.kind + ": " + err.Error()))
	if r.failures%10 == 2 { // a restart of a peer may cost one or two
		l.Logger.Warn("packing fails; the leader keeps trying", "task", t.kind, "err", err)
	}
}
