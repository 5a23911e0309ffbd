package packer

import (
	"context"
	"io"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/pack"
)

// maxDeletes is the most objects that one sweep deletes, since uploads wait meanwhile.
const maxDeletes = 10_000

// maxListingInterval is the longest time between two listings. With a delete_delay of days, a missing object would
// otherwise stay unnoticed for that long, and an obsolete one could stay for twice the delay.
const maxListingInterval = time.Hour

func numberOf(p bucket.Point) manifest.Number { return manifest.Number{Term: p.Term, Counter: p.Index} }

// noteHead remembers a head, and since when it has shown each restore point. delete_delay counts from then.
//
// For a point that this leader sees appear, that is now. For the points in the first head of a term, it uses their
// stored times, so that an election does not restart the delay. Those count for at most half of the delay, since a
// clock may have been wrong, or the write late.
func (u *uploader) noteHead(head bucket.Head) {
	shownAt := make(map[manifest.Number]time.Time)
	for _, p := range head.Points {
		at, isKnown := u.shownAt[numberOf(p)]
		if !isKnown {
			at = time.Now()
			if !u.hasReadHead {
				at = at.Add(-min(max(u.Clock().Sub(p.Published), 0), u.Bucket.DeleteDelay/2))
			}
		}
		shownAt[numberOf(p)] = at
	}
	u.head = head
	u.shownAt = shownAt
	u.hasReadHead = true
}

// settledPoint returns the newest restore point that the head has shown for delete_delay, or the zero point. A restore
// that began within that time uses this point or a later one, so objects that only earlier points need may go.
func (u *uploader) settledPoint() bucket.Point {
	for _, p := range slices.Backward(u.head.Points) {
		// Without the delay, objects would disappear under a running restore (B4). During a conflict, the other writer
		// may need them (B3).
		if time.Since(u.shownAt[numberOf(p)]) >= u.Bucket.DeleteDelay && !u.uploads.isConflict.Load() {
			return p
		}
	}
	return bucket.Point{}
}

// sweep lists the bucket. It deletes what was obsolete at the settled point (B4), and notices missing objects. It runs
// also when nothing has changed, since a deposed leader's upload can arrive late.
func (u *uploader) sweep(ctx context.Context) (err error) {
	v := u.Catalog.View()
	point := u.settledPoint()
	if time.Since(u.listedAt) < min(u.Bucket.DeleteDelay, maxListingInterval) && point.Purged <= max(v.Bucket.Purged, u.listedFor) {
		return nil
	}
	if u.isBackupAwaited(ctx) {
		return nil // the backup may need objects that the purge has made obsolete
	}
	if err := u.checkPoint(ctx); err != nil {
		return err
	}
	var settled manifest.Manifest
	if point.Index > 0 {
		settled, err = point.ReadManifest(ctx, u.Bucket.Store)
	}
	purge := point.Purged
	if bucket.IsBad(err) {
		u.Logger.Warn("a restore point is damaged; deletions wait for a later one", "err", err)
		// A partly read manifest would make needed objects look obsolete. An empty one makes none obsolete.
		point = bucket.Point{}
		settled = manifest.Manifest{}
	} else if err != nil {
		return err
	}
	obsolete, err := u.list(ctx, &v.Manifest, &settled, numberOf(point))
	if err != nil {
		return err
	}
	if len(obsolete) > 0 {
		// A listing can take long. Another cluster may have taken the prefix over meanwhile, and need these objects (B3).
		err := u.own(ctx)
		if err != nil || u.uploads.isConflict.Load() {
			return err
		}
	}
	err = inParallel(obsolete, 4*transfers, func(name string) error { return u.Bucket.Store.Delete(ctx, name) })
	// The purge must not be confirmed while obsolete objects may be left (S8).
	if err != nil || len(obsolete) == maxDeletes {
		return err
	}
	u.listedAt = time.Now()
	u.listedFor = purge
	if point.Index <= v.Bucket.Swept {
		return nil
	}
	return u.commit(ctx, func(b *manifest.Bucket) { b.Swept, b.Purged = point.Index, point.Purged })
}

// isBackupAwaited reports whether an erasure waits for a backup on any member. catalog.MaxErasureDelay bounds that.
func (u *uploader) isBackupAwaited(ctx context.Context) bool {
	if v := u.Catalog.View(); v.Urgent <= v.Bucket.Purged {
		return false
	}
	for _, s := range u.askAll(ctx, u.Node.Cluster().Members, &request{op: opBackup}) {
		if s.backup != "" {
			return true
		}
	}
	return false
}

// checkPoint verifies the manifest and the state of the newest restore point, if the cluster is idle. A busy cluster
// soon writes another point, but an idle one would keep a corrupt point for ever.
func (u *uploader) checkPoint(ctx context.Context) error {
	if len(u.head.Points) == 0 || u.Node.HasChanged() {
		return nil
	}
	p := u.head.Points[len(u.head.Points)-1]
	err := inParallel(slices.Concat(p.Manifest, p.State), transfers, func(part bucket.Part) error {
		return bucket.CopyTo(ctx, u.Bucket.Store, io.Discard, part.Object())
	})
	if !bucket.IsBad(err) {
		return err
	}
	u.Logger.Error("the restore point is damaged; the leader writes another", "err", err)
	return u.commit(ctx, func(b *manifest.Bucket) { b.PointIndex, b.PointAt = 0, 0 })
}

// list returns the names of the obsolete objects in the bucket. It also marks a file as suspect if the current manifest
// counts it as uploaded, but the listing lacks it or has another size.
func (u *uploader) list(ctx context.Context, current, settled *manifest.Manifest, point manifest.Number) (obsolete []string, _ error) {
	needed := make(map[manifest.Number]string)
	seen := make(map[manifest.Number]int64)
	// If the manifests disagree on a hash, the settled one counts, since it was just verified.
	for f := range slices.Concat(current.Runs, settled.Runs).Files {
		needed[f.Number] = f.Hash
	}
	for _, dir := range []string{bucket.PacksDir, bucket.PointsDir} {
		for o, err := range u.Bucket.Store.List(ctx, dir) {
			if err != nil {
				return nil, err
			}
			f, isFile := pack.FileOf(o)
			of, isPart := bucket.PointOf(o.Name)
			switch {
			case isFile && needed[f.Number] == f.Hash:
				seen[f.Number] = f.Size
			case len(obsolete) == maxDeletes:
			case isFile && f.Compare(settled.Last) <= 0, isPart && of.Compare(point) < 0:
				// A file with a higher number may belong to a later restore point, even if the current manifest lacks it
				// (B4).
				obsolete = append(obsolete, o.Name)
			}
		}
	}
	for f := range current.Runs.Files {
		if f.Compare(current.Bucket.Uploaded) <= 0 && seen[f.Number] != f.Size {
			u.packs.Suspect(f)
		}
	}
	return obsolete, nil
}
