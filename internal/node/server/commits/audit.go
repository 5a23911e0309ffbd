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

// auditRewinds writes an audit line for each partition in which a commit moves the group's cursor back. A move ahead is
// what consumers do all the time, so it gets no line, as for native cursors.
func (c *groupCall) auditRewinds(offsets []entry.GroupOffset) {
	for _, o := range offsets {
		cursor := c.Catalog.Consumers.Cursor(o.Topic, c.name)
		if cursor != nil && max(o.Offset, 0) < int64(cursor.Next) {
			c.by.AuditConsumer(cursor.Consumer, "offset", o.Offset, "from", uint64(cursor.Next))
		}
	}
}
