package packer

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
)

// maxFailedFetches ends a round of fetches, so that lost files keep no node busy.
const maxFailedFetches = 8

const lookAheadPause = 3 * time.Second

// keeper runs on every node. It fetches the files of the manifest, and removes obsolete ones.
type keeper struct {
	*Packer
	askAt    time.Time // when it may ask the leader for a flush again
	asks     wait.Backoff
	failedAt time.Time // since when no fetch has succeeded, or the last warning of that
	ahead    laterManifest
	shortAt  time.Time // when the leader last said that disks are short
}

// laterManifest lists the files of a manifest that the leader has committed, but this node has not applied yet. A
// follower with a full disk accepts no records, so it would never reach the swap that lets it remove files. It removes
// them by this list instead.
type laterManifest struct {
	last    manifest.Number   // zero: there is none
	files   []manifest.Number // sorted
	askedAt time.Time
}

func (m *laterManifest) isObsolete(n manifest.Number) bool {
	_, isNamed := slices.BinarySearchFunc(m.files, n, manifest.Number.Compare)
	// A higher number may belong to a swap that is yet to be committed (S4).
	return !isNamed && n.Compare(m.last) <= 0
}

// lookAhead asks for the leader's manifest while the disk is low.
func (k *keeper) lookAhead(ctx context.Context, c Cluster) {
	m := &k.ahead
	known := k.Catalog.View().Last
	if m.last.Compare(known) > 0 {
		known = m.last
	} else {
		*m = laterManifest{askedAt: m.askedAt}
	}
	isFollower := c.Leader != "" && c.Leader != k.ID
	if !isFollower || time.Since(m.askedAt) < lookAheadPause || !k.Node.Disk().IsLow {
		return
	}
	s, err := k.call(ctx, c.Leader, &request{op: opFiles, file: manifest.File{Number: known}})
	if err == nil {
		// Only a newer manifest comes with its files. An empty list would make every file look obsolete.
		if s.Last.Compare(known) > 0 {
			m.last = s.Last
			m.files = slices.SortedFunc(slices.Values(s.files), manifest.Number.Compare)
		}
		k.leaders.Store(&s.bucket)
	}
	m.askedAt = time.Now()
	if s.isShort {
		k.shortAt = m.askedAt
	}
}

func newKeeper(p *Packer) *keeper {
	return &keeper{Packer: p, asks: wait.Backoff{Min: tickInterval / 2, Max: 30 * time.Second}}
}

func (k *keeper) step(ctx context.Context) (again bool) {
	logPurged, needsFlush := k.Node.ShortenLog()
	c := k.Node.Cluster()
	if !needsFlush {
		k.asks.Reset()
		k.askAt = time.Time{} // a purge may need a second flush, which must not wait for a tick
	} else if c.Leader != "" && !time.Now().Before(k.askAt) {
		k.askAt = time.Now().Add(k.asks.Next())
		_, _ = k.call(ctx, c.Leader, &request{op: opFlush}) // the need outlasts a failure
	}
	k.lookAhead(ctx, c)
	// Holding k.files keeps fetches out. A fetch that ended after the removal could bring back a file with records that
	// this node has just reported as purged (S8).
	err := withToken(ctx, k.files, func() error { return k.removeAndConfirm(c, logPurged) })
	if err != nil && ctx.Err() == nil {
		k.Logger.Warn("cannot remove an obsolete pack", "err", err)
	}
	if !c.IsReady { // an outdated manifest may name files that no node has any more
		return false
	}
	return k.fetchMissing(ctx, c)
}

// removeAndConfirm removes obsolete files. logPurged is the newest purge whose records have left this node's log. Once
// no other file can have those records either, it records that this node has finished the purge (S8).
func (k *keeper) removeAndConfirm(c Cluster, logPurged uint64) error {
	// A deposed leader's task or a download may still add a file. Checking for them after the removal would miss a file
	// that was finished in between.
	expectsStray := k.isBuilding.Load() && !c.IsLeader
	if files := k.downloads.Load(); files != nil && k.purged.Load() < logPurged {
		isObsolete := func(f manifest.File) bool { return !k.Catalog.View().Runs.Names(f) }
		expectsStray = expectsStray || slices.ContainsFunc(*files, isObsolete)
	}
	left, err := k.removeObsolete(logPurged)
	if err != nil {
		return err
	}
	if left == 0 && !expectsStray {
		k.purged.Store(logPurged)
	}
	return nil
}

// removeObsolete removes the files that the manifest no longer names. It returns how many of them must stay for now
// although they may have records of the given purge.
func (k *keeper) removeObsolete(purge uint64) (left int, _ error) {
	v, holds := k.Catalog.Holds.List()
	disk := k.Node.Disk()
	if disk.IsLow && k.ahead.last.Compare(v.Last) > 0 {
		// This node's own manifest still names the files that fill its disk. The leader's manifest is committed, so a
		// file that is obsolete there will never be needed again (S4).
		for _, h := range holds {
			h.Release()
		}
		_, err := k.packs.Remove(k.ahead.last, nil, k.ahead.isObsolete)
		return k.packs.CountStale(), err
	}
	held := k.heldFiles(v, holds, disk, purge)
	awaited := k.newestAwaited(v, disk)
	clean := 0
	left, err := k.packs.Remove(v.Last, v.Runs, func(n manifest.Number) bool {
		isClean, isHeld := held[n]
		if isClean {
			clean++
		}
		// An awaited file may replace any older one. Until it arrives, the older file is this node's copy of the records (S1).
		return !isHeld && n.Compare(awaited) > 0
	})
	return left - clean, err
}

// heldFiles returns the files that readers or the next restore point still need. A file maps to true if a manifest from
// after the purge names it, so that it has no purged records. heldFiles also ends the holds that keep a low disk full,
// or have delayed an erasure for too long.
func (k *keeper) heldFiles(v *catalog.View, holds []*catalog.Hold, disk Disk, purge uint64) map[manifest.Number]bool {
	held := make(map[manifest.Number]bool)
	for _, h := range holds {
		if h.Last == v.Last {
			continue
		}
		// A slow reader must neither fill the disk nor delay an erasure indefinitely.
		if disk.IsLow {
			h.Release()
		} else if k.delaysErasure(h, v) {
			h.YieldToErasure()
		}
		if h.HasEnded() {
			continue
		}
		for f := range h.Runs.Files {
			held[f.Number] = held[f.Number] || h.Purged >= purge
		}
	}
	if disk.IsLow {
		return held
	}
	// Keep the files of the next restore point until they are uploaded, even if an erasure waits. A point needs all its
	// files (B2), so under steady erasures none would ever be finished.
	for f := range k.point.Load().runs().Files {
		if f.Compare(v.Bucket.Uploaded) > 0 {
			held[f.Number] = false
		}
	}
	return held
}

// newestAwaited returns the number of the newest file that this node has yet to fetch. Obsolete files with lower
// numbers must stay until it has arrived. The result is zero if they need not wait.
func (k *keeper) newestAwaited(v *catalog.View, disk Disk) (awaited manifest.Number) {
	for _, f := range k.packs.Missing(v.Runs) {
		// Keeping the inputs beside their replacement would take the reserve. A majority has the replacement (S1).
		if disk.IsLow || f.Size > disk.Surplus {
			return manifest.Number{}
		}
		if !k.packs.IsCorrupt(f) && f.Compare(awaited) > 0 {
			awaited = f.Number
		}
	}
	return awaited
}

// delaysErasure reports whether a hold keeps this node from finishing an erasure: the hold is older than the erasure's
// purge, and has a run that was replaced since.
func (k *keeper) delaysErasure(h *catalog.Hold, v *catalog.View) bool {
	isReplaced := func(r manifest.Run) bool { return !v.Runs.Between(r.From, r.To).Names(r.Index) }
	return min(v.Urgent, v.Purged) > max(h.Purged, k.purged.Load()) && slices.ContainsFunc(h.Runs, isReplaced)
}

// fetchMissing fetches for about a tick, and reports whether it got a file.
func (k *keeper) fetchMissing(ctx context.Context, c Cluster) (hasFetched bool) {
	// This node's manifest may still name files that it has removed by the leader's. Fetching them would fill its disk
	// again.
	missing := slices.DeleteFunc(k.packs.Missing(k.Catalog.View().Runs), func(f manifest.File) bool { return k.ahead.isObsolete(f.Number) })
	if !k.failedAt.IsZero() { // lost files must not hide the others
		rand.Shuffle(len(missing), func(i, j int) { missing[i], missing[j] = missing[j], missing[i] })
	}
	mustRestore := k.mustRestore(c, missing)
	wanted := k.wanted.Swap(nil)
	if wanted != nil && slices.Contains(missing, *wanted) {
		missing = slices.Insert(missing, 0, *wanted)
	}
	peers := slices.DeleteFunc(slices.Clone(c.Members), func(id string) bool { return id == k.ID })
	if i := slices.Index(peers, c.Leader); i >= 0 { // it is known to be up
		peers[0], peers[i] = peers[i], peers[0]
	}
	var errs []error
	began := time.Now()
	for _, f := range missing {
		if len(errs) >= maxFailedFetches || time.Since(began) >= tickInterval {
			break
		}
		disk := k.Node.Disk()
		if hasFetched && f.Size > disk.Surplus {
			break // obsolete files go first
		}
		// An ordinary fetch may use only a quarter of the reserve, because a follower refuses records once half of it
		// is gone. Files that may be needed to free space can use all of it.
		limit := min(disk.Free, disk.Surplus+disk.Reserve/4)
		isLeadersInput := c.IsLeader && wanted != nil && f == *wanted
		isIndexOrRepair := f.IsIndex || f.IsKeys || k.packs.IsCorrupt(f)
		if mustRestore || isLeadersInput || isIndexOrRepair {
			limit = disk.Free
		}
		if f.Size > limit {
			errs = append(errs, lackError(f.Size-limit))
			continue
		}
		if err := k.fetchFromAny(ctx, peers, f); err != nil {
			errs = append(errs, err)
			continue
		}
		hasFetched = true
	}
	k.noteFetches(hasFetched, errs)
	return hasFetched
}

// mustRestore reports whether fetching the missing files may use up the reserve. That is so for a voter that has missed
// a task, if all its missing files fit, and the cluster refuses produces for lack of space anyway.
func (k *keeper) mustRestore(c Cluster, missing []manifest.File) bool {
	if len(missing) == 0 || !slices.Contains(c.Voters, k.ID) || k.checkSpace(missing, false) != nil {
		return false
	}
	return c.IsLeader && k.Node.Disk().IsShort || time.Since(k.shortAt) < 2*lookAheadPause
}

// fetchFromAny tries the peers in order.
func (k *keeper) fetchFromAny(ctx context.Context, peers []string, f manifest.File) error {
	err := fmt.Errorf("no peer has sent %s", pack.Name(f))
	for _, id := range peers {
		cause := k.fetch(ctx, id, f)
		if cause == nil {
			return nil
		}
		err = fmt.Errorf("%w; %s: %w", err, id, cause)
	}
	return err
}

// noteFetches logs an error after each minute in which all fetches have failed.
func (k *keeper) noteFetches(hasFetched bool, errs []error) {
	switch {
	case hasFetched || errs == nil:
		k.failedAt = time.Time{}
	case k.failedAt.IsZero():
		k.failedAt = time.Now()
	case time.Since(k.failedAt) >= time.Minute:
		k.failedAt = time.Now()
		if k.Bucket.Store == nil && k.Catalog.View().Bucket.Tokens != "" {
			errs[0] = fmt.Errorf("%w; if the peers have a bucket block, this node needs it too", errs[0])
		}
		k.Logger.Error("this node lacks packs, and cannot fetch them", "err", errs[0])
	}
}

// fetch gets a file from a peer, unless this node has it.
func (p *Packer) fetch(ctx context.Context, from string, f manifest.File) error {
	return withToken(ctx, p.files, func() error {
		switch v := p.Catalog.View(); {
		case p.packs.Has(f):
			return nil
		case f.Compare(v.Last) <= 0 && !v.Runs.Names(f):
			// The file has become obsolete. It may have the records of a purge that this node has already confirmed (S8).
			return errOutdated
		}
		wasCorrupt := p.packs.IsCorrupt(f)
		if _, err := p.call(ctx, from, &request{op: opFetch, file: f}); err != nil {
			return err
		}
		p.Metrics.fetched.Add(float64(f.Size))
		if wasCorrupt {
			p.Logger.Info("pack repaired", "file", pack.Name(f), "from", from)
		}
		return nil
	})
}
