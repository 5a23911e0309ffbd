package replica

import (
	"context"
	"time"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/followers"
	"github.com/logd-io/logd/pkg/replica/packer"
)

// diskRetryAfter is the retry hint for a producer that is refused for low disk space.
const diskRetryAfter = time.Second

// partOverhead is about what a part takes in the log besides its records.
const partOverhead = 64

// AwaitPacking delays a producer while packing is so far behind that the log would fill the disks. It waits for at
// most a second, or until ctx ends. Submit never waits, so acknowledgements, commits and the leader's own records are exempt.
func (r *Replica) AwaitPacking(ctx context.Context, bytes int) {
	if p := r.Packer(); p != nil && bytes > 0 {
		p.Throttle(ctx, bytes)
	}
}

// ThrottledBytes returns the size of parts for AwaitPacking. Deletions do not count, since they free space.
func ThrottledBytes(parts []record.Part) (bytes int) {
	for i := range parts {
		if !onlyDeletes(parts[i].Records) {
			bytes += len(parts[i].Records) + partOverhead
		}
	}
	return bytes
}

// onlyDeletes reports whether each stored record deletes its key: as a tombstone, or with Kafka's null value.
func onlyDeletes(records []byte) bool {
	for len(records) > 0 {
		rec, rest, _ := record.Cut(records)
		if !record.IsTombstone(rec) && !record.NullsIn(records[:len(records)-len(rest)]).HasDeletion {
			return false
		}
		records = rest
	}
	return true
}

// spaceGate refuses a leader's entries while too few disks are above their reserve (I22).
type spaceGate struct {
	*shared
	followers *followers.Table
	packer    *packer.Packer
	peers     func() []Peer
}

// check returns a *DiskLowError unless this node and a majority of voters are above their reserve. While no
// voter is known to be low, check refuses nothing, and leaves nodes that are down to Raft. Once one is low,
// a silent voter does not count towards the majority.
func (g *spaceGate) check() error { return g.countRefusal(g.lowError()) }

// checkForConsumers is like g.check, for the small entries of cursors and queues. It accepts them even below
// the reserve, as long as this node and a majority of voters would still have free space for an entry that frees space.
func (g *spaceGate) checkForConsumers() error {
	err := g.lowError()
	if err != nil && !g.reserve.IsExhausted() && g.followers.CanMajorityFreeSpace(votersOf(g.peers())) {
		return nil
	}
	return g.countRefusal(err)
}

// countRefusal returns its argument, a refusal for lack of disk space. It counts the refusal in the metrics unless it
// is nil.
func (g *spaceGate) countRefusal(refusal error) error {
	if refusal != nil {
		g.metrics.diskRefused.Inc()
	}
	return refusal
}

// lowError returns the same error as g.check, but does not count it in the metrics.
func (g *spaceGate) lowError() error {
	d, isShort := g.disks()
	if !isShort {
		return nil
	}
	shortage := g.packer.Shortage()
	refusal := &DiskLowError{
		Low: d.Low, Silent: d.Silent, RetryAfter: diskRetryAfter, Missing: g.reserve.Missing(), PackingLacks: uint64(shortage.Bytes),
	}
	// The leader does not know what a follower lacks, but a low disk needs at least an eighth of its reserve to recover.
	_, reserved, _ := g.reserve.State()
	refusal.Holder = g.topicToTrim(shortage.Topic, max(refusal.Missing, refusal.PackingLacks, reserved/8))
	return refusal
}

// topicToTrim returns the topic that blocks packing or else the largest, but only one that holds the missing bytes. Otherwise it returns "".
func (g *spaceGate) topicToTrim(blocking, missing uint64) string {
	if b := g.cfg.Bucket; b.Store != nil && b.LocalBytes > 0 { // a trim would begin with evicted records, which frees nothing
		return ""
	}
	topics := g.topics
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
func (g *spaceGate) disks() (d followers.Disks, isShort bool) {
	isLow := g.reserve.IsLow()
	if !isLow && !g.followers.IsAnyLow() {
		return d, false
	}
	d = g.followers.Disks(votersOf(g.peers()), isLow)
	return d, isLow || len(d.Low) > 0 && !d.IsMajorityAbove()
}
