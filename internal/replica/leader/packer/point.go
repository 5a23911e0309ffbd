package packer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// pointRequest asks the leader's tasks for the parts of a restore point.
type pointRequest struct {
	term uint64
	end  record.Position // ordinary flushes go this far first, so that the point's own is short

	ready  chan struct{} // closed when the next three are set
	frozen *machine.Frozen
	time   time.Time
	err    error
}

// isReady accepts nil.
func (r *pointRequest) isReady() bool { return r != nil && wait.IsClosed(r.ready) }

// runs returns the runs of a restore point that is prepared, so that the keeper keeps their files. It returns nil if r
// is nil, is not ready, or has failed.
func (r *pointRequest) runs() manifest.Runs {
	if !r.isReady() || r.err != nil {
		return nil
	}
	return r.frozen.Manifest.Runs
}

// requestPoint asks the leader's tasks to prepare a restore point when one is due. It first waits until the files that
// existed at that moment are uploaded.
func (u *uploader) requestPoint() {
	v := u.Catalog.View()
	isTime := time.Since(u.pointAt) >= u.Bucket.PointInterval || u.isSaving.Load()
	isOutdated := isTime && u.Node.HasChanged()
	isNeeded := len(u.head.Points) == 0 || isOutdated || u.points.err != nil
	if u.request != nil || !u.points.isDue() || !isNeeded {
		return
	}
	// The goal is set once. Under steady writes, the uploads might never reach the current manifest.
	if u.backlog == (manifest.Number{}) {
		u.backlog = v.Last
	}
	if v.Bucket.Uploaded.Compare(u.backlog) >= 0 {
		u.request = &pointRequest{term: u.term, end: u.Catalog.NextPosition(), ready: make(chan struct{})}
		u.backlog = manifest.Number{}
		u.point.Store(u.request)
		wait.Wake(u.plan)
	}
}

// SavePoint makes a leader publish a restore point now, if it has a bucket and anything has changed. It gives up at the first failure.
func (p *Packer) SavePoint(ctx context.Context) error {
	p.isSaving.Store(true)
	defer p.isSaving.Store(false)
	applied := p.Node.Applied()
	return wait.Poll(ctx, tickInterval/50, func() (bool, error) {
		if p.Bucket.Store == nil || !p.Node.HasChanged() || p.Catalog.View().Bucket.PointIndex >= applied {
			return true, nil
		}
		if failure := p.uploads.failure.Load(); failure != nil {
			return false, errors.New(*failure)
		}
		wait.Wake(p.upload)
		return false, nil
	})
}

func (u *uploader) endRequest() {
	u.point.Store(nil)
	u.request = nil
}

// preparePoint freezes the state for a requested restore point, and packs the log up to there. It returns true if it
// has done so, or has failed. It returns false if there is no request, or ordinary flushes must go first.
func (l *leader) preparePoint(ctx context.Context, v *catalog.View, voters []string) bool {
	r := l.point.Load()
	if r == nil || r.isReady() || r.term != l.last.Term {
		return false
	}
	// No other task runs among a point's own flushes, so a long backlog would stop rewrites and erasures.
	if v.LogFloor() < r.end && len(l.unpackedStarts(v)) >= 2 {
		l.flushes.urgentTo = max(l.flushes.urgentTo, r.end)
		return false
	}
	// The time is read first, since the point promises all that was acknowledged before it.
	r.time = l.Clock()
	r.frozen = l.Node.Freeze()
	r.err = l.flushFrozen(ctx, r.frozen, voters)
	if r.err == nil {
		// The frozen manifest precedes the flushes. A restore has no log, so it needs the runs that reach the state's end
		// (B2).
		now := l.Catalog.View()
		m := &r.frozen.Manifest
		m.Runs = now.Runs
		m.Packed = now.Packed
		m.Last = now.Last
	}
	close(r.ready)
	wait.Wake(l.upload)
	return true
}

// flushFrozen packs the log up to the end of a frozen state. It keeps every record that this state retains, even one
// that was deleted since, so that the restore point is whole (B2). No other task runs meanwhile. The caller must have
// taken a hold before it froze the state.
func (l *leader) flushFrozen(ctx context.Context, f *machine.Frozen, voters []string) error {
	for v := l.Catalog.View(); max(v.Packed, f.LogFloor) < f.Next; v = l.Catalog.View() {
		t := &task{kind: kindFlush, to: f.Next, frozen: f, isUrgent: true}
		space := l.commonSpace(ctx, voters, l.Node.Disk().Space)
		l.sizeFlush(ctx, v, t, space)
		if t.cost > space.Free {
			return lackError(t.cost - space.Free)
		}
		err := l.run(ctx, v, t)
		l.note(ctx, t, err)
		if err != nil {
			return err
		}
	}
	return nil
}

// checkObjects returns an error if a new restore point should wait because one of its objects may be bad (B2). It
// should if this node can repair the object, or if the previous point does not need it, and so is still whole.
func (u *uploader) checkObjects(ctx context.Context, m *manifest.Manifest) error {
	suspects := u.packs.Suspects()
	shared := m.Last
	if n := len(u.head.Points); n > 0 && len(suspects) > 0 {
		if old, err := u.head.Points[n-1].ReadManifest(ctx, u.Bucket.Store); err == nil {
			shared = old.Last
		} else if !bucket.IsBad(err) {
			return err
		}
	}
	for f := range m.Runs.Files {
		// A bad object that both points name, and that this node cannot repair, must not stop the backup of newer
		// records.
		if _, isSuspect := suspects[f]; isSuspect && (u.packs.Has(f) || f.Compare(shared) > 0) {
			return fmt.Errorf("the next restore point waits for the repair of %s/%s", u.Bucket.Store.URL(), pack.ObjectOf(f).Name)
		}
	}
	return nil
}

// publish uploads a prepared restore point, and names it in the head.
func (u *uploader) publish(ctx context.Context) error {
	defer u.endRequest()
	r := u.request
	began := time.Now()
	if r.err != nil {
		return fmt.Errorf("pack the log for a restore point: %w", r.err)
	}
	m := &r.frozen.Manifest
	// The head names the point last. A crash before then leaves the previous point, which is whole (B2).
	for u.Catalog.View().Bucket.Uploaded.Compare(m.Last) < 0 {
		if err := u.uploadBatch(ctx, m); err != nil {
			return err
		}
	}
	if err := u.checkObjects(ctx, m); err != nil {
		return err
	}
	point := bucket.Point{Term: r.frozen.Term, Index: r.frozen.Index, Time: r.time.UTC()}
	if err := point.Upload(ctx, u.Bucket.Store, m, r.frozen.State.Write); err != nil {
		return err
	}
	point.Published = u.Clock().UTC()
	written := u.writeHead(ctx, u.head.With(point, u.Catalog.View().Bucket.Swept), func(*manifest.Bucket) {})
	// Reading the head tells the outcome of the write, also if its response was lost.
	if err := u.own(ctx); err != nil {
		return err
	}
	if n := len(u.head.Points); n == 0 || u.head.Points[n-1].Index != point.Index {
		return fmt.Errorf("the head lacks the new restore point: %w", cmp.Or(written, bucket.ErrChanged))
	}
	u.pointAt = began
	u.Logger.Debug("restore point published", "index", point.Index)
	return u.commit(ctx, func(b *manifest.Bucket) { b.PointIndex, b.PointAt = point.Index, point.Time.UnixNano() })
}
