package packer

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/bucket"
)

const (
	// transfers is how many files a node moves at a time, and batchFiles how many it handles after one look at the head.
	transfers  = 4
	batchFiles = 32
)

// inParallel calls f for each item until one fails, and returns that error.
func inParallel[T any](items []T, limit int, f func(T) error) error {
	var g errgroup.Group
	var hasFailed atomic.Bool
	g.SetLimit(limit)
	for i := 0; i < len(items) && !hasFailed.Load(); i++ {
		g.Go(func() error {
			err := f(items[i])
			if err != nil {
				hasFailed.Store(true)
			}
			return err
		})
	}
	return g.Wait()
}

// chore is work whose failure is reported until it succeeds, and stops no other work.
type chore struct {
	retry
	err error
}

func (c *chore) isDue() bool { return !time.Now().Before(c.at) }

func (c *chore) note(err error, maxPause time.Duration) {
	c.err = err
	if err == nil {
		c.retry = retry{}
	} else {
		c.retry = retry{c.failures + 1, time.Now().Add(wait.Doubled(tickInterval/2, c.failures, maxPause))}
	}
}

// uploader does a leader's work on the bucket. It alone changes manifest.Bucket, and no task or produce waits for it.
type uploader struct {
	*Packer
	isChecked bool // the store has passed bucket.Check
	retries   wait.Backoff
	shownAt   map[manifest.Number]time.Time // since when the head has had each of its points, by the monotonic clock
	uploaderTerm
}

type uploaderTerm struct {
	term                      uint64
	head                      bucket.Head // as of readAt
	readAt, listedAt, pointAt time.Time
	request                   *pointRequest   // the restore point that the tasks are preparing, or nil
	backlog                   manifest.Number // the files to upload before the next request
	hasReadHead               bool
	listedFor                 uint64 // the purge of the last sweep's point
	points, sweeps            chore
}

func (u *uploader) step(ctx context.Context) (again bool) {
	c := u.Node.Cluster()
	// Another leader may write the head, so nothing that was read or requested in an earlier term can be used.
	if c.Term != u.term || !c.IsLeader {
		u.endRequest()
		u.uploaderTerm = uploaderTerm{term: c.Term}
		u.uploads.failure.Store(nil)
		u.uploads.isConflict.Store(false)
	}
	if !c.IsLeader {
		return false
	}
	again, err := u.work(ctx)
	if now := u.Node.Cluster(); ctx.Err() != nil || !now.IsLeader || now.Term != u.term {
		return false
	}
	u.uploads.note(u.Logger, "upload", cmp.Or(err, u.points.err, u.sweeps.err))
	if err != nil {
		u.endRequest()
		u.readAt = time.Time{}
		wait.SleepUnless(u.retries.Next(), ctx.Done())
		return true
	}
	u.retries.Reset()
	return again
}

func (u *uploader) work(ctx context.Context) (again bool, _ error) {
	// In a store that ignores conditions, two clusters could overwrite each other's head unnoticed (B3).
	if !u.isChecked {
		if err := bucket.Check(ctx, u.Bucket.Store, func(string) {}); err != nil {
			return false, err
		}
		u.isChecked = true
	}
	// Each batch of uploads follows a look at the head, so that a cluster which has lost its prefix stops writing there
	// (B3).
	if v := u.Catalog.View(); time.Since(u.readAt) >= u.Bucket.PointInterval || v.Bucket.Uploaded != v.Last {
		if err := u.own(ctx); err != nil {
			return false, err
		}
	}
	// Take the view before looking at the request. A view from after the point's flushes may already lack files that
	// only the point needs. Uploading by that view would raise Uploaded past them, and they would never be uploaded.
	v := u.Catalog.View()
	if u.request.isReady() {
		err := u.publish(ctx)
		u.points.note(err, u.Bucket.PointInterval)
		if err != nil {
			u.readAt = time.Time{}
		}
		return true, nil
	}
	again = v.Bucket.Uploaded != v.Last
	if again {
		if err := u.uploadBatch(ctx, &v.Manifest); err != nil {
			return false, err
		}
	}
	if u.sweeps.isDue() {
		err := u.sweep(ctx)
		u.sweeps.note(err, u.Bucket.PointInterval)
	}
	u.requestPoint()
	return again, nil
}

// commit changes the bucket's replicated state. If an earlier commit had an unknown outcome, this one follows it in the
// log and overwrites it. That is safe, since nothing was done on the strength of the earlier one.
func (u *uploader) commit(ctx context.Context, change func(*manifest.Bucket)) error {
	b := u.Catalog.View().Bucket
	b.Term = u.term
	change(&b)
	return u.Node.SetBucket(ctx, &b)
}

// uploadBatch uploads the oldest files of m that the bucket lacks, and commits that. It skips those that a task removes meanwhile.
func (u *uploader) uploadBatch(ctx context.Context, m *manifest.Manifest) error {
	var files []manifest.File
	uploaded := u.Catalog.View().Bucket.Uploaded
	last := m.Last
	for f := range m.Runs.Files {
		if f.Compare(uploaded) > 0 {
			files = append(files, f)
		}
	}
	// One number says what is uploaded, so the files must go in the order of their numbers.
	slices.SortFunc(files, func(a, b manifest.File) int { return a.Compare(b.Number) })
	if len(files) > batchFiles {
		files = files[:batchFiles]
		last = files[batchFiles-1].Number
	}
	var done sync.Map
	err := inParallel(files, transfers, func(f manifest.File) error {
		err := u.packs.Upload(ctx, f)
		switch {
		case err == nil, !u.Catalog.View().Runs.Names(f) && !u.request.runs().Names(f):
			done.Store(f, true)
			return nil
		case u.packs.IsLost(f): // the head's point may have the last copy of its records, in older files
			return fmt.Errorf("uploads wait until a lost file is put back or trimmed away: %w", err)
		default:
			return err
		}
	})
	// Uploaded must stop before the first gap, or nodes would count on an object that does not exist.
	i := slices.IndexFunc(files, func(f manifest.File) bool {
		_, isDone := done.Load(f)
		return !isDone
	})
	if i == 0 {
		return err
	}
	if i > 0 { // a store that throttles might never take a whole batch
		last = files[i-1].Number
	}
	return u.commit(ctx, func(b *manifest.Bucket) { b.Uploaded = last })
}
