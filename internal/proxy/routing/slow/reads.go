package slow

import (
	"fmt"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/wire/record"
)

const (
	// minViewGap is the least time between two views that are judged. A node sends one every 500 ms, and more in a burst
	// of writes.
	minViewGap = 400 * time.Millisecond
	// maxReadStrikes is how many views in a row must speak against a follower.
	maxReadStrikes = 3
	// bulkBytes is the traffic per read from which a follower's link counts as filled by streams or large responses.
	bulkBytes = 16 << 10
)

// View is what a follower has last said about itself.
type View struct {
	At       time.Time // when it arrived; zero: there is none
	Position record.Position
	// BucketWaits counts the node's waits for the bucket.
	BucketWaits uint64
}

// sample is a view, with the proxy's counters for the follower at that time.
type sample struct {
	View
	responses int64 // the reads to which it has responded
	outrun    int64 // the reads that it got first, and to which another follower responded earlier
	received  int64 // bytes
}

// readHistory is what the reads of one follower have shown.
type readHistory struct {
	last    sample // its At is zero until there is one
	strikes int
}

// judgeView judges f by its reads since the view that was judged before.
func (j *judge) judgeView(f *follower, s sample, now time.Time) {
	before := f.reads.last
	if s.At.Sub(before.At) < minViewGap {
		return
	}
	f.reads.last = s
	if !before.At.IsZero() {
		j.judgeReads(f, before, s, now)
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
	mayHaveWaited := before.BucketWaits != after.BucketWaits
	isLinkBusy := (after.received-before.received)/reads >= bulkBytes
	if 2*outrun <= reads || mayHaveWaited || isLinkBusy {
		f.reads.strikes = 0
		return
	}
	f.reads.strikes++
	i := slices.IndexFunc(j.followers, func(other *follower) bool { return isAlternative(other, f) && !other.isAvoided() })
	if f.reads.strikes >= maxReadStrikes && i >= 0 {
		evidence := fmt.Sprintf("%d of its last %d reads were overdue, and another follower served them at once", outrun, reads)
		j.avoid(f, j.followers[i], Verdict{Reads, evidence}, now)
	}
}
