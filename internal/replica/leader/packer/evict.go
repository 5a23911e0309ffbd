package packer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/pkg/vfs"
)

// recheckPause is how often a node looks whether an operator has put a bad object back.
const recheckPause = time.Minute

// evictor runs on every node. It removes the local copies of old packs that the bucket has, so that only the newest
// stay on the disk. It also downloads packs that the node should have, and replaces bad objects by local copies.
type evictor struct {
	*Packer
	lifecycle
	retries   wait.Backoff
	checkedAt map[manifest.File]time.Time // for bad objects
}

func newEvictor(p *Packer, retries wait.Backoff) *evictor {
	return &evictor{
		Packer: p, retries: retries, checkedAt: make(map[manifest.File]time.Time),
		lifecycle: lifecycle{expiries: newExpiries(p.Bucket), endangered: make(map[manifest.Number]bool)},
	}
}

// placement lists the files that a node should evict, download, or check in the bucket in one round.
type placement struct {
	evict, download, suspect []manifest.File
	lacksAny                 bool // of the uploaded packs
}

func (e *evictor) step(ctx context.Context) (again bool) {
	if !e.Node.HasChanged() {
		e.currentAt.Store(e.Clock().UnixNano())
	}
	// Until the node is ready, its manifest may be outdated. But a full disk may be what holds it back.
	if !e.Node.Cluster().IsReady && !e.Node.Disk().IsLow {
		return false
	}
	hasMore, watchErr := e.watchLifecycle(ctx)
	// Lifecycle rules come first, so that the plan spares the packs that they endanger (B7).
	plan := e.planPlacement()
	err := e.carryOut(ctx, &plan)
	err = cmp.Or(err, watchErr)
	if ctx.Err() != nil {
		return false
	}
	e.evictions.note(e.Logger, "evict or download", err)
	if err != nil {
		wait.SleepUnless(e.retries.Next(), ctx.Done())
		return true
	}
	e.retries.Reset()
	return hasMore || len(plan.evict)+len(plan.download)+len(plan.suspect) > 0
}

// inventory is what a node knows about its disk while it plans a placement.
type inventory struct {
	runs       manifest.Runs
	suspects   map[manifest.File]bool
	local      map[manifest.Number]bool // the packs on the disk
	localBytes int64
	spare      int64 // the space that is left for optional downloads
}

func (inv *inventory) isSuspect(f manifest.File) bool {
	_, ok := inv.suspects[f]
	return ok
}

// planPlacement returns the next round of work. Its downloads are in the order of their urgency.
func (e *evictor) planPlacement() (plan placement) {
	disk := e.Node.Disk()
	inv := &inventory{
		runs:     e.Catalog.View().Runs,
		suspects: e.packs.Suspects(),
		local:    make(map[manifest.Number]bool),
		spare:    disk.Surplus - (flushSegments+2)*e.SegmentBytes, // the log and the next flush come first
	}
	e.planRepairs(&plan, inv, disk.Free)
	budget := int64(math.MaxInt64)
	if e.Bucket.LocalBytes != 0 {
		// Endangered packs must stay on the disk, since a lifecycle rule will delete their objects (B7). That leaves
		// less space for the other packs.
		budget = min(inv.spare+inv.localBytes-e.endangeredBytes, e.Bucket.LocalBytes)
	}
	e.planEndangered(&plan, inv)
	e.planByAge(&plan, inv, budget)
	plan.evict = plan.evict[max(len(plan.evict)-batchFiles, 0):] // the oldest
	plan.suspect = plan.suspect[:min(len(plan.suspect), batchFiles)]
	plan.download = plan.download[:min(len(plan.download), transfers)]
	return plan
}

// planRepairs selects the objects to check, and the needed files to download. It also notes the local packs in inv.
func (e *evictor) planRepairs(plan *placement, inv *inventory, free int64) {
	maps.DeleteFunc(e.checkedAt, func(_ manifest.File, at time.Time) bool { return time.Since(at) >= recheckPause })
	for f := range e.packs.Unevicted(inv.runs) {
		isLocal := e.packs.Has(f)
		if isLocal && !f.IsIndex && !f.IsKeys {
			inv.localBytes += f.Size
			inv.local[f.Number] = true
		}
		if inv.isSuspect(f) {
			// Without a local copy, a check repairs nothing. Repeating it at once would keep the node downloading.
			if _, isChecked := e.checkedAt[f]; isLocal || !isChecked {
				plan.suspect = append(plan.suspect, f)
			}
			continue
		}
		// The keeper asks only peers for a missing index or a corrupt pack, and perhaps no peer has it.
		isNeeded := !isLocal && !e.packs.IsEvicted(f)
		if isNeeded && e.packs.IsInBucket(f) && f.Size <= free {
			plan.download = append(plan.download, f)
			free -= f.Size
		}
	}
	slices.Reverse(plan.download) // the keeper begins at the other end
}

// planEndangered selects evicted packs to download before a lifecycle rule deletes their objects (B7).
func (e *evictor) planEndangered(plan *placement, inv *inventory) {
	for _, f := range e.toFetch {
		isWanted := !inv.local[f.Number] && !inv.isSuspect(f) && f.Size < inv.spare
		if isWanted && len(plan.download) < transfers && inv.runs.Names(f) {
			plan.download = append(plan.download, f)
			inv.spare -= f.Size
		}
	}
}

// planByAge keeps the newest packs on the disk, as far as they fit in budget, and evicts the older ones.
func (e *evictor) planByAge(plan *placement, inv *inventory, budget int64) {
	uploaded := e.BucketState().Uploaded
	borrowed := e.packs.Borrowed(2 * runPacks)
	var total int64
	for i := range slices.Backward(inv.runs) {
		for _, f := range slices.Backward(inv.runs[i].Packs) {
			isLocal := inv.local[f.Number]
			if e.endangered[f.Number] { // its object does not count as a copy (B7)
				plan.lacksAny = plan.lacksAny || !isLocal
				continue
			}
			total += f.Size
			if f.Compare(uploaded) > 0 { // only the disks have it (B1)
				continue
			}
			plan.lacksAny = plan.lacksAny || !isLocal
			if inv.isSuspect(f) { // a local copy may be the last intact one (B1)
				continue
			}
			isBorrowed := inv.spare > 0 && slices.Contains(borrowed, f)
			if isLocal {
				if total > budget && !isBorrowed {
					plan.evict = append(plan.evict, f)
				}
				continue
			}
			// Evict above the budget, but download only up to three quarters of it. With one limit, a pack at the edge
			// would be evicted and downloaded again and again.
			isWanted := total <= budget/4*3 || isBorrowed
			fits := f.Size < inv.spare/2 && len(plan.download) < transfers
			if isWanted && fits && !slices.Contains(plan.download, f) {
				plan.download = append(plan.download, f)
				inv.spare -= f.Size
			}
		}
	}
}

func (e *evictor) carryOut(ctx context.Context, plan *placement) error {
	// Write the file pack.EvictedFile before any eviction. Without it, the node could restart without the bucket that
	// has its packs. Only a ready node removes that file, since an outdated manifest may not list the evicted packs.
	relies := plan.lacksAny || len(plan.evict) > 0
	if relies || e.Node.Cluster().IsReady {
		if err := e.packs.MarkEvicted(relies); err != nil && !vfs.IsFull(err) { // evicting makes the space
			return err
		}
	}
	var err error
	if len(plan.evict)+len(plan.suspect) > 0 {
		err = e.evict(ctx, plan)
	}
	// The keeper must not confirm a purge while a download can still bring an obsolete pack back (S8).
	e.downloads.Store(&plan.download)
	defer e.downloads.Store(nil)
	downloadErr := inParallel(plan.download, transfers, func(f manifest.File) error { return e.download(ctx, f) })
	return cmp.Or(err, downloadErr)
}

// download gets a file from the bucket, or else from a peer.
func (e *evictor) download(ctx context.Context, f manifest.File) error {
	// A file that has left the manifest since the plan may have purged records (S8).
	if e.packs.Has(f) || !e.Catalog.View().Runs.Names(f) {
		return nil
	}
	err := e.packs.Download(ctx, f)
	if err == nil {
		return nil
	}
	for _, id := range e.Node.Cluster().Members {
		if id == e.ID {
			continue
		}
		if e.fetch(ctx, id, f) == nil {
			return nil
		}
	}
	return err
}

// evict checks and repairs the suspect objects, and then removes local packs. It removes a pack only after it has read
// the whole object and found it intact (B1), and only if no lifecycle rule deletes that object too early (B7).
func (e *evictor) evict(ctx context.Context, plan *placement) error {
	before := e.BucketState()
	head, err := bucket.ReadHead(ctx, e.Bucket.Store)
	if err != nil {
		return err
	}
	// Another owner of the prefix could delete the objects (B1). The leader may replace the token during the read, so the
	// states before and after it both count.
	if after := e.BucketState(); !before.Owns(head.Token) && !after.Owns(head.Token) {
		return fmt.Errorf("%s has no head that this node knows as its cluster's. Unless the node is behind, compare its bucket block with the leader's", e.Bucket.Store.URL())
	}
	for _, f := range plan.suspect {
		e.checkedAt[f] = time.Now()
	}
	// A node that is behind could bring back an object that an erasure has deleted.
	isCurrent := e.Catalog.View().Bucket.Owns(head.Token)
	repairErr := inParallel(plan.suspect, transfers, func(f manifest.File) error { return e.repair(ctx, f, isCurrent) })
	// With two writers, an object that is intact now may be deleted later (B3).
	if isConflict, err := e.hasConflict(ctx); err != nil || isConflict {
		return cmp.Or(err, e.conflictError())
	}
	safe, err := e.withoutEndangered(ctx, plan.evict)
	if err != nil {
		return cmp.Or(repairErr, err)
	}
	evictErr := inParallel(safe, transfers, func(f manifest.File) error {
		// The object may have been lost or corrupted since its upload, and all other nodes may have evicted the pack
		// (B1).
		if err := e.packs.VerifyObject(ctx, f); err != nil {
			return err
		}
		return withToken(ctx, e.files, func() error { return e.packs.Evict(f) })
	})
	return cmp.Or(repairErr, evictErr)
}

// repair verifies the object of f, and replaces a bad one by this node's copy. If this node has no copy, the keeper
// then asks the peers for one. isCurrent says that this node's manifest is new enough to upload by.
func (e *evictor) repair(ctx context.Context, f manifest.File, isCurrent bool) error {
	fault := e.packs.VerifyObject(ctx, f)
	switch {
	case !bucket.IsBad(fault):
		return fault
	case !e.packs.Has(f):
		e.Logger.Error("an object is missing or corrupt; this node looks for a copy on its peers", "err", fault)
		return nil
	case !isCurrent:
		return fault
	}
	uploadErr := e.packs.Upload(ctx, f)
	verifyErr := e.packs.VerifyObject(ctx, f) // only this ends the suspicion
	if err := errors.Join(uploadErr, verifyErr); err != nil {
		return err
	}
	e.Logger.Warn("an object was missing or corrupt; this node has uploaded it again", "object", pack.ObjectOf(f).Name, "err", fault)
	return nil
}
