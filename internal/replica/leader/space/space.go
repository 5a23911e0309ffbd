// Package space decides whether the cluster's disks have the free space for a write. Each node watches its own disk
// (package reserve) and reports to its leader (package followers). This package combines the reports, and tells the
// operator what to free.
package space

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/replica/consensus/followers"
	"github.com/logd-io/logd/internal/replica/leader/packer"
	"github.com/logd-io/logd/internal/replica/leader/reserve"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// Shortfall says which disks lack free space, and what would free it.
type Shortfall struct {
	Low          []string // ids of voters below their reserve
	Silent       []string // ids of voters that do not respond
	TopicToTrim  string   // "" unless one topic holds the missing bytes
	Missing      uint64   // the bytes to free on the leader
	PackingLacks uint64   // the bytes that packing lacks to free any space
}

// Guard refuses a leader's writes unless its own disk and those of a majority of voters are above their reserve (I22).
// Its fields are set before the first use, and its methods may be called concurrently.
type Guard struct {
	Reserve    *reserve.Disk
	Followers  *followers.Table
	Catalog    *catalog.Catalog
	Voters     func() []string        // returns the voters of Raft's newest configuration
	Shortage   func() packer.Shortage // returns what packing lacks to free any space
	IsEvicting bool                   // the node deletes its oldest packs once the bucket has them
	Refusal    func(Shortfall) error  // makes the error that callers get
	Refused    prometheus.Counter
}

// Check returns a refusal unless this node and a majority of voters are above their reserve. While no
// voter is known to be low, Check refuses nothing, and leaves nodes that are down to Raft. Once one is low,
// a silent voter does not count towards the majority.
func (g *Guard) Check() error { return g.countRefusal(g.lowError()) }

// CheckForConsumers is like Check, for the small entries of cursors and queues. It accepts them even below
// the reserve, as long as this node and a majority of voters would still have free space for an entry that frees space.
func (g *Guard) CheckForConsumers() error {
	err := g.lowError()
	if err != nil && !g.Reserve.IsExhausted() && g.Followers.CanMajorityFreeSpace(g.Voters()) {
		return nil
	}
	return g.countRefusal(err)
}

// countRefusal returns its argument, a refusal for lack of disk space. It counts the refusal in the metrics unless it
// is nil.
func (g *Guard) countRefusal(refusal error) error {
	if refusal != nil {
		g.Refused.Inc()
	}
	return refusal
}

// lowError returns the same error as Check, but does not count it in the metrics.
func (g *Guard) lowError() error {
	d, isShort := g.disks()
	if !isShort {
		return nil
	}
	shortage := g.Shortage()
	s := Shortfall{Low: d.Low, Silent: d.Silent, Missing: g.Reserve.Missing(), PackingLacks: uint64(shortage.Bytes)}
	// The leader does not know what a follower lacks, but a low disk needs at least an eighth of its reserve to recover.
	_, reserved, _ := g.Reserve.State()
	s.TopicToTrim = g.topicToTrim(shortage.Topic, max(s.Missing, s.PackingLacks, reserved/8))
	return g.Refusal(s)
}

// topicToTrim returns the bare name of a topic whose trim would free the missing bytes, or "". It prefers the topic with the id blocking,
// which keeps packing from going on, and otherwise takes the largest.
func (g *Guard) topicToTrim(blocking, missing uint64) string {
	if g.IsEvicting { // a trim would begin with records that only the bucket has, which frees nothing here
		return ""
	}
	topics := g.Catalog
	if t, err := topics.FindID(blocking); blocking != 0 && err == nil && topics.Space.StoredInAll(record.BaseTopic(t.Name)) >= missing {
		return record.BaseTopic(t.Name)
	}
	if name, stored := topics.Space.Holder(); stored >= missing {
		return name
	}
	return ""
}

// IsShort reports whether Check would refuse a write. It counts nothing in the metrics.
func (g *Guard) IsShort() bool {
	_, isShort := g.disks()
	return isShort
}

// disks reports whether too few voters are above their reserve, and then also which.
func (g *Guard) disks() (d followers.Disks, isShort bool) {
	isLow := g.Reserve.IsLow()
	if !isLow && !g.Followers.IsAnyLow() {
		return d, false
	}
	d = g.Followers.Disks(g.Voters(), isLow)
	return d, isLow || len(d.Low) > 0 && !d.IsMajorityAbove()
}
