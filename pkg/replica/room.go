package replica

import (
	"time"

	"github.com/logd-io/logd/pkg/replica/entry"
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
		NeedsUpgrade: e.r.topics.Format() == entry.FormatTopics,
	}
	if t, err := e.r.topics.FindID(shortage.Topic); shortage.Topic != 0 && err == nil {
		refusal.Holder = t.Name
	} else if t, ok := e.r.topics.Holder(); ok {
		refusal.Holder = t.Name
	}
	return refusal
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
