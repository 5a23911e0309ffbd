package packer

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// A purge can be costly, since even a small topic lies in one pack of every run. So the leader pauses between purges,
// and the next one covers all requests that have arrived meanwhile.
//
// A deleted topic waits purgeSpacing times as long as the last purge's tasks ran, and at least minPurgePause. An
// erasure waits as long as the last purge took, but between minErasePause and minPurgePause. Without that pause,
// continuous erasures would leave no time for merges.
const (
	minErasePause = tickInterval / 2
	purgeSpacing  = 10
	minPurgePause = time.Minute
)

// gatherTime is how long an erasure waits for further ones. A client erases the records, then their copies, and then asks for
// a purge. Without the wait, that would take two rounds, the pause between them, and two checkpoints on each node.
const gatherTime = 100 * time.Millisecond

// purgeRound is the leader's progress in one purge, which removes all records that were erased or deleted up to one
// entry. Later requests wait for the next round, so a round always ends.
type purgeRound struct {
	index  uint64 // of the request
	end    record.Position
	began  time.Time
	worked time.Duration             // in successful tasks, so that an outage does not count as its cost
	dirty  map[manifest.Number]int64 // the packs to rewrite; nil: not known yet
	passes map[uint64]*awaitedPass   // the compactions that it awaits, by topic

	nextAt, nextUrgentAt time.Time // when the next round may begin
	isGathering          bool      // an erasure waits for nextUrgentAt
}

// advancePurge begins or continues a purge. Once no run of v has any of its records, it returns the index of the
// purge's request, which the caller commits to the manifest. Otherwise it returns 0.
func (l *leader) advancePurge(v *catalog.View) (purged uint64) {
	// Until the next swap is committed, one with an unknown outcome may still add a pack that v lacks.
	if l.needsSwap {
		return 0
	}
	r := &l.purge
	if r.index <= v.Purged {
		l.gatherErasures(v)
		if !l.isPurgeDue(v) {
			return 0
		}
		*r = purgeRound{index: v.Requested, end: v.RequestedAt, began: time.Now(), passes: l.forcedPasses(v)}
		// The awaited passes may belong to later erasures than the one in v. A pass sees their tombstones only in
		// packs, so the flush must reach those too.
		if len(r.passes) > 0 {
			r.end = max(r.end, l.Catalog.View().RequestedAt)
		}
		l.flushes.urgentTo = max(l.flushes.urgentTo, r.end)
	}
	if r.dirty == nil {
		// An earlier measurement may precede the erasure.
		u := l.Measure()
		// An unreadable index may hide packs with erased records, and the purge would end without them (S8).
		if u.Unknown != nil {
			l.lastFailure.Store(new("purge: " + u.Unknown.Error()))
			return 0
		}
		r.dirty = maps.Clone(u.Deleted)
	}
	maps.DeleteFunc(r.passes, l.isPassOver)
	isDisputed := l.isAwaitedPassDisputed()
	l.awaitsVoters.Store(isDisputed)
	isBehindOpen := l.isAwaitedPassBehindOpen()
	l.awaitsTransaction.Store(isBehindOpen)
	if isDisputed || isBehindOpen {
		r.began = time.Now() // that wait takes no time from merges, so the next erasure need not pause for it
	}
	isDone := v.LogFloor() >= r.end && len(r.passes) == 0
	for f := range v.Runs.Files {
		_, isDirty := r.dirty[f.Number]
		// A pack that was planned after the request cannot have the purged records. It may have records that were
		// deleted later, but rewriting it for those would prolong the round.
		if f.Planned >= r.index {
			delete(r.dirty, f.Number)
		} else if isDirty {
			isDone = false
		}
	}
	if !isDone {
		return 0
	}
	r.nextAt = time.Now().Add(max(minPurgePause, purgeSpacing*r.worked))
	r.nextUrgentAt = time.Now().Add(min(max(time.Since(r.began), minErasePause), minPurgePause))
	return r.index
}

// gatherErasures delays the round for a new erasure, and wakes the leader when that may begin.
func (l *leader) gatherErasures(v *catalog.View) {
	r := &l.purge
	if r.isGathering || v.Urgent <= v.Purged {
		return
	}
	r.isGathering = true
	delay := max(time.Until(r.nextUrgentAt), gatherTime)
	r.nextUrgentAt = time.Now().Add(delay)
	plan := l.plan // a new term replaces *l while the timer runs
	time.AfterFunc(delay, func() { wait.Wake(plan) })
}

// isPurgeDue reports whether a request waits, and the pause after the last round is over.
func (l *leader) isPurgeDue(v *catalog.View) bool {
	if v.Requested <= v.Purged || time.Now().Before(l.purge.nextUrgentAt) {
		return false
	}
	isErasure := v.Urgent > v.Purged
	return isErasure || !time.Now().Before(l.purge.nextAt) || l.Node.Disk().IsShort
}

// AwaitHidden waits up to a second until the members that respond have applied an erasure, and so hide its records. A
// client's session cannot ensure that: it goes by positions, and an erasure takes none.
func (p *Packer) AwaitHidden(ctx context.Context, erasure uint64) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	ids := p.Node.Cluster().Members
	for {
		behind := p.Statuses(ctx, ids)
		maps.DeleteFunc(behind, func(_ string, s Status) bool { return s.Erased >= erasure })
		ids = slices.Collect(maps.Keys(behind))
		if len(ids) == 0 {
			return
		}
		if wait.Sleep(ctx, 20*time.Millisecond) != nil {
			return
		}
	}
}

// backupReason precedes the description of a backup.
const backupReason = "waits up to two hours for "

// AwaitsBackup reports whether a reason of Unpurged names a backup.
func AwaitsBackup(reason string) bool { return strings.HasPrefix(reason, backupReason) }

// originalsReason precedes the folders with the original files of a salvage.
const originalsReason = "keeps the original files from before a recovery, which no erasure reaches; remove "

// AwaitsOperator reports whether a reason of Unpurged names such folders.
func AwaitsOperator(reason string) bool { return strings.HasPrefix(reason, originalsReason) }

// awaitedBackups asks the members that lack a purge for the backups that delay it.
func (p *Packer) awaitedBackups(ctx context.Context, statuses map[string]Status, purge uint64) map[string]Status {
	ids := slices.DeleteFunc(slices.Sorted(maps.Keys(statuses)), func(id string) bool { return statuses[id].Purged >= purge })
	return p.askAll(ctx, ids, &request{op: opBackup})
}

// Unpurged maps each member that does not confirm a purge to the reason. The caller leads.
func (p *Packer) Unpurged(ctx context.Context, purge uint64) map[string]string {
	v := p.Catalog.View()
	// A Raft that has stopped lists no members, and the purge would look complete.
	members := append(p.Node.Cluster().Members, p.ID)
	statuses := p.Statuses(ctx, members)
	reasons := make(map[string]string)
	backups := p.awaitedBackups(ctx, statuses, purge)
	kept := p.askAll(ctx, members, &request{op: opOriginals})
	for _, id := range members {
		_, hasLooked := kept[id]
		if statuses[id].hasBucket && v.Bucket.Tokens != "" && v.Bucket.Purged < purge {
			reasons[BucketMember] = p.whyBucketIsUnpurged(v)
		}
		switch s, ok := statuses[id]; {
		case !ok:
			reasons[id] = "does not respond; start it, or remove it and wipe its disk"
		case s.Purged >= purge && kept[id].originals != "":
			reasons[id] = originalsReason + kept[id].originals
		case s.Purged >= purge && !hasLooked:
			reasons[id] = "has not listed its data directory"
		case s.Purged >= purge:
		case s.Failure != "":
			reasons[id] = "leads, and cannot write packs: " + s.Failure
		case backups[id].backup != "":
			reasons[id] = backupReason + backups[id].backup
		case v.Purged < purge:
			reasons[id] = p.whyPacksAreUnpurged()
		case s.Last.Compare(v.Last) < 0:
			reasons[id] = "is catching up with the leader"
		case len(s.Missing) > 0:
			reasons[id] = fmt.Sprintf("has yet to fetch %d files from its peers", len(s.Missing))
		default:
			reasons[id] = "is removing its old segments and packs"
		}
	}
	return reasons
}
