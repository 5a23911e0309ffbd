package replica

import (
	"time"

	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/followers"
)

// diskRetryAfter is the retry hint for a producer that is refused for low disk space.
const diskRetryAfter = time.Second

// checkSpace returns a *DiskLowError unless this node and a majority of voters are above their reserve. While no
// voter is known to be low, checkSpace refuses nothing, and leaves nodes that are down to Raft. Once one is low,
// a silent voter does not count towards the majority.
func (e *engine) checkSpace() error { return e.countRefusal(e.diskLowError()) }

// checkSpaceForConsumers is like e.checkSpace, for the small entries of cursors and queues. It accepts them even below
// the reserve, as long as this node and a majority of voters would still have room for an entry that frees space.
func (e *engine) checkSpaceForConsumers() error {
	err := e.diskLowError()
	if err != nil && !e.r.reserve.IsExhausted() && e.followers.CanMajorityFreeSpace(votersOf(e.peers())) {
		return nil
	}
	return e.countRefusal(err)
}

// countRefusal returns its argument, a refusal for lack of disk space. It counts the refusal in the metrics unless it
// is nil.
func (e *engine) countRefusal(refusal error) error {
	if refusal != nil {
		e.r.metrics.diskRefused.Inc()
	}
	return refusal
}

// diskLowError returns the same error as e.checkSpace, but does not count it in the metrics.
func (e *engine) diskLowError() error {
	d, isShort := e.disks()
	if !isShort {
		return nil
	}
	shortage := e.packer.Shortage()
	refusal := &DiskLowError{
		Low: d.Low, Silent: d.Silent, RetryAfter: diskRetryAfter, Missing: e.r.reserve.Missing(), PackingLacks: uint64(shortage.Bytes),
	}
	// The leader does not know what a follower lacks, but a low disk needs at least an eighth of its reserve to recover.
	_, reserved, _ := e.r.reserve.State()
	refusal.Holder = e.topicToTrim(shortage.Topic, max(refusal.Missing, refusal.PackingLacks, reserved/8))
	return refusal
}

// topicToTrim returns the topic that blocks packing or else the largest, but only one that holds the missing bytes. Otherwise it returns "".
func (e *engine) topicToTrim(blocking, missing uint64) string {
	if b := e.r.cfg.Bucket; b.Store != nil && b.LocalBytes > 0 { // a trim would begin with evicted records, which frees nothing
		return ""
	}
	topics := e.r.topics
	holdsEnough := func(t catalog.Topic) bool {
		extent, _ := topics.Extent(t) // an estimate suffices
		return extent.Stored >= missing
	}
	if t, err := topics.FindID(blocking); blocking != 0 && err == nil && holdsEnough(t) {
		return t.Name
	}
	if t, ok := topics.Holder(); ok && holdsEnough(t) {
		return t.Name
	}
	return ""
}

// disks reports whether too few voters are above their reserve, and then also which.
func (e *engine) disks() (d followers.Disks, isShort bool) {
	isLow := e.r.reserve.IsLow()
	if !isLow && !e.followers.IsAnyLow() {
		return d, false
	}
	d = e.followers.Disks(votersOf(e.peers()), isLow)
	return d, isLow || len(d.Low) > 0 && !d.IsMajorityAbove()
}
