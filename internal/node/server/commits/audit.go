package commits

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// auditDeletion writes an audit line for each topic in which the group loses cursors. rows are the partitions of those
// cursors. A group without cursors gets one line.
func (c *groupCall) auditDeletion(rows []string) {
	if len(rows) == 0 {
		c.by.AuditConsumer(record.Consumer{Name: c.name}, "partitions", 0)
	}
	partitions := make(map[string][]int)
	for _, row := range rows {
		topic, partition, _ := record.SplitPartition(row)
		partitions[topic] = append(partitions[topic], partition)
	}
	for _, topic := range slices.Sorted(maps.Keys(partitions)) {
		numbers := partitions[topic]
		slices.Sort(numbers)
		c.by.AuditConsumer(record.Consumer{Topic: topic, Name: c.name}, "partitions", len(numbers), "partition_numbers", numbers)
	}
}

// auditMoves writes an audit line for each partition in which a commit moves the group's cursor back, or resets it to a later offset.
func (c *groupCall) auditMoves(commit *entry.GroupCommit) {
	isReset := c.mayReset(commit)
	for _, o := range commit.Offsets {
		var from int64
		if cursor := c.Catalog.Consumers.Cursor(o.Topic, c.name); cursor != nil {
			from = int64(cursor.Next)
		}
		if to := max(o.Offset, 0); to < from || isReset && to > from {
			c.by.AuditConsumer(record.Consumer{Topic: o.Topic, Name: c.name}, "offset", o.Offset, "from", uint64(from))
		}
	}
}

// mayReset reports whether a commit may come from a tool. Consumers move ahead all the time, and must not fill the audit log.
//
// A tool commits from outside, while the group has no members. So does a consumer that assigns its partitions itself, but it keeps
// doing so. In a group that has never had members, only a principal's first commit after a pause therefore counts.
func (c *groupCall) mayReset(commit *entry.GroupCommit) bool {
	if commit.Generation >= 0 || len(commit.Offsets) == 0 {
		return false
	}
	g, _, _ := c.Catalog.Consumers.Group(c.name) // if the node cannot tell, the commit fails too
	if len(g.Members) > 0 {
		return false
	}
	return g.Version != 0 || c.outsiders.resumes(outsider{c.name, c.by.Principal}, time.Now())
}

const (
	// outsiderPause is longer than the usual time between two commits, also between Flink's checkpoints.
	outsiderPause = 15 * time.Minute
	// maxOutsiders bounds the memory. To forget one only costs further audit lines.
	maxOutsiders = 20_000
)

type outsider struct{ group, principal string }

// outsiders remembers who has committed to a group without being its member. The zero value is ready to use.
type outsiders struct {
	mu   sync.Mutex
	last map[outsider]time.Time // guarded by mu
}

// resumes notes a commit, and reports whether it is the first, or follows a pause.
func (x *outsiders) resumes(who outsider, now time.Time) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	last, isKnown := x.last[who]
	if x.last == nil || !isKnown && len(x.last) >= maxOutsiders {
		x.last = make(map[outsider]time.Time)
	}
	x.last[who] = now
	return !isKnown || now.Sub(last) > outsiderPause
}
