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

	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/replica/bucket"
	"github.com/logd-io/logd/pkg/replica/manifest"
	"github.com/logd-io/logd/pkg/replica/pack"
	"github.com/logd-io/logd/pkg/vfs"
)

// recheckPause is how often a node looks whether an operator has put a bad object back.
const recheckPause = time.Minute

// evictor runs on every node. It keeps the newest packs on the disk, and repairs objects from them.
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

// placement is what a node has to do with its files.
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
	plan := e.place()
	err := cmp.Or(e.carryOut(ctx, &plan), watchErr)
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

func (e *evictor) place() (plan placement) {
	v := e.Catalog.View()
	disk := e.Node.Disk()
	uploaded := e.BucketState().Uploaded
	suspects := e.packs.Suspects()
	borrowed := e.packs.Borrowed(2 * runPacks)
	maps.DeleteFunc(e.checkedAt, func(_ manifest.File, at time.Time) bool { return time.Since(at) >= recheckPause })
	spare := disk.Surplus - (flushSegments+2)*e.SegmentBytes // the log and the next flush come first
	free := disk.Free
	budget := spare
	local := make(map[manifest.Number]bool)
	for f := range e.packs.Unevicted(v.Runs) {
		isLocal := e.packs.Has(f)
		isPack := !f.IsIndex && !f.IsKeys
		_, isSuspect := suspects[f]
		_, isChecked := e.checkedAt[f]
		switch {
		case isSuspect && (isLocal || !isChecked):
			plan.suspect = append(plan.suspect, f)
		case !isLocal && !isSuspect && e.packs.IsInBucket(f) && !e.packs.IsEvicted(f) && f.Size <= free: // no peer may have it
			plan.download = append(plan.download, f)
			free = free - f.Size
		}
		if isLocal && isPack {
			budget = budget + f.Size
			local[f.Number] = true
		}
	}
	slices.Reverse(plan.download) // the keeper begins at the other end
	for _, f := range e.toFetch {
		_, isSuspect := suspects[f]
		isWanted := !local[f.Number] && !isSuspect && f.Size < spare
		if isWanted && len(plan.download) < transfers && v.Runs.Names(f) {
			plan.download = append(plan.download, f)
			spare -= f.Size
		}
	}
	budget = min(budget-e.endangeredBytes, e.Bucket.LocalBytes) // other packs give way to the endangered ones
	if e.Bucket.LocalBytes == 0 {
		budget = math.MaxInt64
	}
	var total int64
	for i := range slices.Backward(v.Runs) {
		for _, f := range slices.Backward(v.Runs[i].Packs) {
			if e.endangered[f.Number] {
				plan.lacksAny = plan.lacksAny || !local[f.Number]
				continue
			}
			total += f.Size
			_, isSuspect := suspects[f]
			switch isBorrowed := spare > 0 && slices.Contains(borrowed, f); {
			case f.Compare(uploaded) > 0:
			case !local[f.Number]:
				// The gap between the two limits keeps a pack from going back and forth.
				plan.lacksAny = true
				if !isSuspect && f.Size < spare/2 && (total <= budget/4*3 || isBorrowed) && len(plan.download) < transfers && !slices.Contains(plan.download, f) {
					plan.download = append(plan.download, f)
					spare = spare - f.Size
				}
			case total > budget && !isBorrowed && !isSuspect:
				plan.evict = append(plan.evict, f)
			}
		}
	}
	plan.evict = plan.evict[max(len(plan.evict)-batchFiles, 0):]
	plan.suspect = plan.suspect[:min(len(plan.suspect), batchFiles)]
	plan.download = plan.download[:min(len(plan.download), transfers)]
	return plan
}

func (e *evictor) carryOut(ctx context.Context, plan *placement) error {
	if relies := plan.lacksAny || len(plan.evict) > 0; relies || e.Node.Cluster().IsReady {
		if err := e.packs.MarkEvicted(relies); err != nil && !vfs.IsFull(err) { // evicting makes the space
			return err
		}
	}
	var err error
	if len(plan.evict)+len(plan.suspect) > 0 {
		err = e.evict(ctx, plan)
	}
	e.downloads.Store(&plan.download)
	defer e.downloads.Store(nil)
	return cmp.Or(err, inParallel(plan.download, transfers, func(f manifest.File) error {
		if e.packs.Has(f) || !e.Catalog.View().Runs.Names(f) { // it may hold purged records (S10)
			return nil
		}
		err := e.packs.Download(ctx, f)
		if err != nil && slices.ContainsFunc(e.Node.Cluster().Members, func(id string) bool { return id != e.ID && e.fetch(ctx, id, f) == nil }) {
			return nil
		}
		return err
	}))
}

// evict checks the suspects, and removes packs whose objects it has just verified (B1, B7).
func (e *evictor) evict(ctx context.Context, plan *placement) error {
	before := e.BucketState()
	head, err := bucket.ReadHead(ctx, e.Bucket.Store)
	if err != nil {
		return err
	}
	if after := e.BucketState(); !before.Owns(head.Token) && !after.Owns(head.Token) {
		return fmt.Errorf("%s has no head that this node knows as its cluster's. Unless the node is behind, compare its bucket block with the leader's", e.Bucket.Store.URL())
	}
	for _, f := range plan.suspect {
		e.checkedAt[f] = time.Now()
	}
	// A node that is behind could bring back an object that an erasure has deleted.
	isCurrent := e.Catalog.View().Bucket.Owns(head.Token)
	repairErr := inParallel(plan.suspect, transfers, func(f manifest.File) error { return e.repair(ctx, f, isCurrent) })
	if isConflict, err := e.hasConflict(ctx); err != nil || isConflict {
		return cmp.Or(err, e.conflictError())
	}
	safe, err := e.withoutEndangered(ctx, plan.evict)
	if err != nil {
		return cmp.Or(repairErr, err)
	}
	return cmp.Or(repairErr, inParallel(safe, transfers, func(f manifest.File) error {
		if err := e.packs.VerifyObject(ctx, f); err != nil {
			return err
		}
		return withToken(ctx, e.files, func() error { return e.packs.Evict(f) })
	}))
}

// repair replaces a bad object by this node's copy. Without one, the keeper now asks the peers.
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
	if err := errors.Join(e.packs.Upload(ctx, f), e.packs.VerifyObject(ctx, f)); err != nil {
		return err
	}
	e.Logger.Warn("an object was missing or corrupt; this node has uploaded it again", "object", pack.ObjectOf(f).Name, "err", fault)
	return nil
}
