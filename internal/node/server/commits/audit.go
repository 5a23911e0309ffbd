package commits

import (
	"maps"
	"slices"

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

// auditMoves writes an audit line for each partition in which a commit moves the group's cursor back, or resets it to a later
// offset. Consumers move ahead all the time, so only a commit from outside, while the group's members are away, counts as a reset.
func (c *groupCall) auditMoves(commit *entry.GroupCommit) {
	isReset := false
	if commit.Generation < 0 {
		g, _, _ := c.Catalog.Consumers.Group(c.name) // a node that cannot tell writes no line
		isReset = g.Version != 0 && len(g.Members) == 0
	}
	for _, o := range commit.Offsets {
		cursor := c.Catalog.Consumers.Cursor(o.Topic, c.name)
		if cursor == nil {
			continue
		}
		if to, from := max(o.Offset, 0), int64(cursor.Next); to < from || isReset && to > from {
			c.by.AuditConsumer(cursor.Consumer, "offset", o.Offset, "from", uint64(cursor.Next))
		}
	}
}
