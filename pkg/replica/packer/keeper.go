package packer

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/manifest"
	"github.com/logd-io/logd/pkg/replica/pack"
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

// laterManifest is a committed manifest that this node has yet to reach. A full follower accepts no records, so it would never
// reach the swap that frees its disk.
type laterManifest struct {
	last    manifest.Number   // zero: there is none
	files   []manifest.Number // sorted
	askedAt time.Time
}

func (m *laterManifest) isObsolete(n manifest.Number) bool {
	_, isNamed := slices.BinarySearchFunc(m.files, n, manifest.Number.Compare)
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
	if c.Leader == "" || c.Leader == k.ID || time.Since(m.askedAt) < lookAheadPause || !k.Node.Disk().IsLow {
		return
	}
	s, err := k.call(ctx, c.Leader, &request{op: opFiles, file: manifest.File{Number: known}})
	if err == nil && s.Last.Compare(known) > 0 {
		m.last, m.files = s.Last, slices.SortedFunc(slices.Values(s.files), manifest.Number.Compare)
	}
	if err == nil {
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
	} else if c.Leader != "" && !time.Now().Before(k.askAt) {
		k.askAt = time.Now().Add(k.asks.Next())
		_, _ = k.call(ctx, c.Leader, &request{op: opFlush}) // the need outlasts a failure
	}
	k.lookAhead(ctx, c)
	err := withToken(ctx, k.files, func() error {
		isStray := k.isBuilding.Load() && !c.IsLeader // a deposed leader's task may still finish a file
		if files := k.downloads.Load(); files != nil && k.purged.Load() < logPurged {
			isStray = isStray || slices.ContainsFunc(*files, func(f manifest.File) bool { return !k.Catalog.View().Runs.Names(f) })
		}
		left, err := k.removeObsolete(logPurged)
		if left == 0 && err == nil && !isStray {
			k.purged.Store(logPurged)
		}
		return err
	})
	if err != nil && ctx.Err() == nil {
		k.Logger.Warn("cannot remove an obsolete pack", "err", err)
	}
	return c.IsReady && k.fetchMissing(ctx, c) // until then, the manifest may name files that no node has any more
}

// removeObsolete returns how many obsolete files have to stay for now, and may have records of the purge.
func (k *keeper) removeObsolete(purge uint64) (left int, _ error) {
	v, holds := k.Catalog.Holds()
	disk := k.Node.Disk()
	if disk.IsLow && k.ahead.last.Compare(v.Last) > 0 {
		for _, h := range holds {
			h.Release()
		}
		_, err := k.packs.Remove(k.ahead.last, nil, k.ahead.isObsolete)
		return 0, err
	}
	held := make(map[manifest.Number]bool) // true: the file has outlasted the purge
	for _, h := range holds {
		if h.Last == v.Last {
			continue
		}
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
	if !disk.IsLow { // even an erasure waits for this upload, or steady erasures would let no restore point finish
		for f := range k.point.Load().runs().Files {
			if f.Compare(v.Bucket.Uploaded) > 0 {
				held[f.Number] = false
			}
		}
	}
	var awaited manifest.Number // it may replace any older file (S1)
	for _, f := range k.packs.Missing(v.Runs) {
		if disk.IsLow || f.Size > disk.Surplus { // keeping both would take the reserve
			awaited = manifest.Number{}
			break
		}
		if !k.packs.IsCorrupt(f) && f.Compare(awaited) > 0 {
			awaited = f.Number
		}
	}
	clean := 0
	left, err := k.packs.Remove(v.Last, v.Runs, func(n manifest.Number) bool {
		isClean, isHeld := held[n]
		if isClean {
			clean++
		}
		return !isHeld && n.Compare(awaited) > 0
	})
	return left - clean, err
}

// delaysErasure reports whether a hold has a replaced run from before an erasure that this node has yet to confirm.
func (k *keeper) delaysErasure(h *catalog.Hold, v *catalog.View) bool {
	isReplaced := func(r manifest.Run) bool { return !v.Runs.Between(r.From, r.To).Names(r.Index) }
	return min(v.Urgent, v.Purged) > max(h.Purged, k.purged.Load()) && slices.ContainsFunc(h.Runs, isReplaced)
}

// fetchMissing fetches for about a tick, and reports whether it got a file.
func (k *keeper) fetchMissing(ctx context.Context, c Cluster) (hasFetched bool) {
	missing := slices.DeleteFunc(k.packs.Missing(k.Catalog.View().Runs), func(f manifest.File) bool { return k.ahead.isObsolete(f.Number) })
	if !k.failedAt.IsZero() { // lost files must not hide the others
		rand.Shuffle(len(missing), func(i, j int) { missing[i], missing[j] = missing[j], missing[i] })
	}
	// While the cluster takes no records anyway, a voter that has missed a task restores its copy, if all of that fits.
	mustRestore := len(missing) > 0 && slices.Contains(c.Voters, k.ID) && k.checkSpace(missing, false) == nil &&
		(c.IsLeader && k.Node.Disk().IsShort || time.Since(k.shortAt) < 2*lookAheadPause)
	wanted := k.wanted.Swap(nil)
	if wanted != nil && slices.Contains(missing, *wanted) {
		missing = slices.Insert(missing, 0, *wanted)
	}
	peers := slices.DeleteFunc(slices.Clone(c.Members), func(id string) bool { return id == k.ID })
	if i := slices.Index(peers, c.Leader); i >= 0 { // it is known to be up
		peers[0], peers[i] = peers[i], peers[0]
	}
	var errs []error
	for began := time.Now(); len(missing) > 0 && len(errs) < maxFailedFetches && time.Since(began) < tickInterval; missing = missing[1:] {
		f := missing[0]
		disk := k.Node.Disk()
		if hasFetched && f.Size > disk.Surplus {
			break // obsolete files go first
		}
		// Below half of its reserve, a follower would refuse records. Only files that may be needed to free space go that far.
		limit := min(disk.Free, disk.Surplus+disk.Reserve/4)
		if mustRestore || f.IsIndex || f.IsKeys || k.packs.IsCorrupt(f) || wanted != nil && f == *wanted && c.IsLeader {
			limit = disk.Free
		}
		if f.Size > limit {
			errs = append(errs, lackError(f.Size-limit))
			continue
		}
		err := fmt.Errorf("no peer has sent %s", pack.Name(f))
		for i := 0; i < len(peers) && err != nil; i++ {
			if cause := k.fetch(ctx, peers[i], f); cause != nil {
				err = fmt.Errorf("%w; %s: %w", err, peers[i], cause)
			} else {
				err, hasFetched = nil, true
			}
		}
		if err != nil {
			errs = append(errs, err)
		}
	}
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
	return hasFetched
}

// fetch gets a file from a peer, unless this node has it.
func (p *Packer) fetch(ctx context.Context, from string, f manifest.File) error {
	return withToken(ctx, p.files, func() error {
		switch v := p.Catalog.View(); {
		case p.packs.Has(f):
			return nil
		case f.Compare(v.Last) <= 0 && !v.Runs.Names(f): // it may hold purged records (S10)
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
