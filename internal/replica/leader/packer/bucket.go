package packer

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
)

// bucketWork is what the goroutines of a packer share about the bucket. The invariants B1 to B8 are in bucket's DESIGN.md.
type bucketWork struct {
	upload             chan struct{} // capacity 1: wakes the uploader
	uploads, evictions health
	point              atomic.Pointer[pointRequest]
	isSaving           atomic.Bool                     // SavePoint waits
	downloads          atomic.Pointer[[]manifest.File] // in flight
	leaders            atomic.Pointer[manifest.Bucket] // what the leader has told a full follower
	currentAt          atomic.Int64                    // when the restore point last lacked nothing, in unix ns
	lifecycleReport    atomic.Pointer[LifecycleReport]
	gate               emptyLogGate
}

// health is the outcome of one goroutine's last attempt.
type health struct {
	failure    atomic.Pointer[string]
	isConflict atomic.Bool
	loggedAt   time.Time
}

// note logs a failure that a retry has not cured, at most once a minute, and its end.
func (h *health) note(logger hclog.Logger, work string, err error) {
	if err == nil {
		h.failure.Store(nil)
		if !h.loggedAt.IsZero() {
			h.loggedAt = time.Time{}
			logger.Info("the bucket works again", "work", work)
		}
		return
	}
	previous := h.failure.Swap(new(err.Error()))
	if previous != nil && time.Since(h.loggedAt) >= time.Minute {
		h.loggedAt = time.Now()
		logger.Error("this node cannot use the bucket, and keeps trying", "work", work, "err", err)
	}
}

func (p *Packer) runBucket(ctx context.Context) {
	retries := wait.Backoff{Min: tickInterval / 2, Max: min(30*time.Second, p.Bucket.PointInterval)}
	var wg sync.WaitGroup
	wg.Go(func() { repeat(ctx, nil, counted(&p.rounds.evictions, newEvictor(p, retries).step, nil)) })
	u := &uploader{Packer: p, retries: retries}
	repeat(ctx, p.upload, counted(&p.rounds.uploads, u.step, u.hasWork))
	u.endRequest()
	wg.Wait()
}

// BucketState returns the newest committed state of the bucket that this node knows: its own, or a later one that the
// leader has sent it.
func (p *Packer) BucketState() *manifest.Bucket {
	own := &p.Catalog.View().Bucket
	// A full follower applies no further entries. By its own state, it could never evict the packs that were uploaded
	// since.
	if later := p.leaders.Load(); later != nil && later.Index > own.Index {
		return later
	}
	return own
}

// BucketReport is what operators see of the bucket. It is zero without one.
type BucketReport struct {
	URL             string
	Stored, Pending int64 // the bytes of the manifest's files that are uploaded, and that are not
	Evicted         int64 // the part of Stored that this node lacks
	BadObjects      int   // missing or corrupt, as far as this node has found
	IsConflict      bool  // this node leads, and another cluster writes to the prefix
	Failure         string
	Lifecycle       LifecycleReport

	PointAt time.Time // of the newest restore point; zero: there is none
	// PointAge is how long the cluster has had changes that the restore point lacks, so it is 0 in an idle cluster.
	// Without any restore point, it counts from the node's start.
	PointAge time.Duration
}

func (p *Packer) reportBucket(v *catalog.View) (r BucketReport) {
	if p.Bucket.Store == nil {
		return r
	}
	r.URL = p.Bucket.Store.URL()
	r.Failure = *cmp.Or(p.uploads.failure.Load(), p.evictions.failure.Load(), new(string))
	r.IsConflict = p.uploads.isConflict.Load()
	if r.IsConflict && r.Failure == "" {
		r.Failure = p.conflictError().Error()
	}
	if lifecycle := p.lifecycleReport.Load(); lifecycle != nil {
		r.Lifecycle = *lifecycle
	}
	suspects := p.packs.Suspects()
	var local int64
	for f := range p.packs.Unevicted(v.Runs) {
		if f.Compare(v.Bucket.Uploaded) <= 0 && p.packs.Has(f) {
			local += f.Size
		}
		if suspects[f] {
			r.BadObjects++
		}
	}
	for f := range v.Runs.Files {
		if f.Compare(v.Bucket.Uploaded) > 0 {
			r.Pending += f.Size
		} else {
			r.Stored += f.Size
		}
	}
	r.Evicted = r.Stored - local
	since := p.startedAt
	if v.Bucket.PointIndex > 0 {
		r.PointAt = time.Unix(0, v.Bucket.PointAt)
		since = time.Unix(0, max(v.Bucket.PointAt, p.currentAt.Load()))
	}
	if p.Node.HasChanged() {
		r.PointAge = max(p.Clock().Sub(since), time.Millisecond)
	}
	return r
}

// BucketMember stands for the bucket among the members that have yet to confirm a purge.
const BucketMember = "bucket"

// whyBucketIsUnpurged tells the caller of an erasure why the bucket may still have the erased records. Only the leader
// calls it.
func (p *Packer) whyBucketIsUnpurged(v *catalog.View) string {
	switch failure := p.reportBucket(v).Failure; {
	case p.Bucket.Store == nil:
		return "is unknown to the leader; give all nodes the same bucket block"
	case failure != "":
		return "cannot be cleaned: " + failure
	}
	return fmt.Sprintf(delayReason, p.Bucket.DeleteDelay)
}

const delayReason = "keeps the old objects for %s (delete_delay) after the next restore point"

// DeleteDelayOf returns the delete_delay that a reason of Unpurged names, or 0.
func DeleteDelayOf(reason string) time.Duration {
	var text string
	_, _ = fmt.Sscanf(reason, delayReason, &text) // another reason leaves the text empty
	delay, _ := time.ParseDuration(text)
	return delay
}
