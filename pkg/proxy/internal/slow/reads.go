package slow

import (
	"fmt"
	"slices"
	"time"

	"github.com/logd-io/logd/pkg/record"
)

const (
	// minViewGap is the least time between two views that are judged. A node sends one every 500 ms, and more in a burst
	// of writes.
	minViewGap = 400 * time.Millisecond
	// rememberedViews covers several seconds, and thus more than maxTrail.
	rememberedViews = 8
	// maxTrail is how long after another follower a follower may get a record.
	maxTrail = time.Second
	// maxStrikes is how many views in a row must speak against a follower.
	maxStrikes = 3
	// bulkBytes is the traffic per read from which a follower's link counts as filled by streams or large responses.
	bulkBytes = 16 << 10
)

// View is what a follower has last said about itself.
type View struct {
	At       time.Time // when it arrived; zero: there is none
	Position record.Position
	// BucketWaits counts the node's waits for the bucket. It is nil for a node of an earlier release.
	BucketWaits *uint64
}

// sample is a view, with the proxy's counters for the follower at that time.
type sample struct {
	View
	responses int64 // the reads to which it has responded
	outrun    int64 // the reads that it got first, and to which another follower responded earlier
	received  int64 // bytes
}

// viewHistory is what the views of one follower have shown.
type viewHistory struct {
	samples     []sample // the newest last
	lagStrikes  int
	readStrikes int
}

// positionAt returns a position that the follower had reached at the given time.
func (h *viewHistory) positionAt(at time.Time) record.Position {
	for _, s := range slices.Backward(h.samples) {
		if !s.At.After(at) {
			return s.Position
		}
	}
	return 0
}

// judgeView judges f by its newest view, and by the reads since the view that was judged before.
func (j *judge) judgeView(f *follower, s sample, now time.Time) {
	h := &f.views
	if len(h.samples) == 0 {
		h.samples = []sample{s}
		return
	}
	before := h.samples[len(h.samples)-1]
	if s.At.Sub(before.At) < minViewGap {
		return
	}
	h.samples = append(h.samples, s)
	if len(h.samples) > rememberedViews {
		h.samples = h.samples[1:]
	}
	j.judgeLag(f, s.View, now)
	j.judgeReads(f, before, s, now)
}

// judgeLag counts a strike if f still lacks a record that another follower has had for maxTrail. The setting max_lag
// counts records instead, and would leave streams minutes behind in a log that grows slowly.
func (j *judge) judgeLag(f *follower, v View, now time.Time) {
	i := slices.IndexFunc(j.followers, func(other *follower) bool {
		return isAlternative(other, f) && other.views.positionAt(v.At.Add(-maxTrail)) > v.Position
	})
	if i < 0 || !j.isJudged(f) {
		f.views.lagStrikes = 0
		return
	}
	ahead := j.followers[i]
	f.views.lagStrikes++
	if f.views.lagStrikes >= maxStrikes && !f.isAvoided() {
		j.avoid(f, ahead, Verdict{Lag, fmt.Sprintf("it gets new records more than %v later than %s", maxTrail, ahead.name)}, now)
	}
}

// judgeReads counts a strike if another follower has outrun f in most of its reads between two samples.
func (j *judge) judgeReads(f *follower, before, after sample, now time.Time) {
	outrun := after.outrun - before.outrun
	reads := outrun + after.responses - before.responses
	if reads <= 0 || f.isAvoided() { // the counters begin anew with a new connection
		return
	}
	// The other follower may have won only because it had the records in its cache of the bucket.
	mayHaveWaited := before.BucketWaits == nil || after.BucketWaits == nil || *before.BucketWaits != *after.BucketWaits
	isLinkBusy := (after.received-before.received)/reads >= bulkBytes
	if 2*outrun <= reads || mayHaveWaited || isLinkBusy {
		f.views.readStrikes = 0
		return
	}
	f.views.readStrikes++
	i := slices.IndexFunc(j.followers, func(other *follower) bool { return isAlternative(other, f) && !other.isAvoided() })
	if f.views.readStrikes >= maxStrikes && i >= 0 {
		evidence := fmt.Sprintf("%d of its last %d reads were overdue, and another follower served them at once", outrun, reads)
		j.avoid(f, j.followers[i], Verdict{Reads, evidence}, now)
	}
}
