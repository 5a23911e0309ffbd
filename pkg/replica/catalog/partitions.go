package catalog

import (
	"fmt"
	"slices"
	"strings"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/machine"
)

// PartitionedError refuses a call that needs one partition, but has the bare name of a topic with several.
type PartitionedError struct{ Topic string }

func (e *PartitionedError) Error() string {
	return fmt.Sprintf("topic %q has several partitions", e.Topic)
}

// Partitions returns how many partitions the topic with a bare name has, or 0 if this node does not know it. Dead letters
// count up to the last partition that has had a queue.
func (c *Catalog) Partitions(base string) int {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.partitions(base)
}

// partitions is Partitions with mu held.
func (c *Catalog) partitions(base string) (count int) {
	if s := c.slots[base]; s != nil && !strings.HasSuffix(base, record.DeadSuffix) {
		return s.staged.Config.PartitionCount()
	}
	for _, name := range c.rowNames(base) {
		count = max(count, partitionOf(name)+1)
	}
	return count
}

func partitionOf(row string) int {
	_, partition, _ := record.SplitPartition(row)
	return partition
}

// Rows returns all partitions of the topic with a bare name, in order and of one moment. Its errors are those of Find.
func (c *Catalog) Rows(base string) ([]Topic, error) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	position, err := c.nextPosition()
	if err != nil {
		return nil, err
	}
	var rows []Topic
	for _, name := range c.rowNames(base) {
		t, err := c.topicAt(name, position)
		if err != nil {
			return nil, ErrRestoring // the row is new, and the log is about to publish its first records
		}
		rows = append(rows, t)
	}
	if rows == nil {
		return nil, ErrNotFound
	}
	return rows, nil
}

// rowNames returns the names of the slots of the topic with a bare name, by partition; mu is held.
func (c *Catalog) rowNames(base string) (names []string) {
	if c.slots[base] != nil {
		names = append(names, base)
	}
	stem, _, _ := strings.Cut(record.PartitionName(base, 0), ":")
	c.names.AscendRange(stem+":", stem+";", func(name string) bool {
		if record.BaseTopic(name) == base {
			names = append(names, name)
		}
		return true
	})
	// The names differ only in their numbers, and those of one length are in order.
	slices.SortStableFunc(names, func(a, b string) int { return len(a) - len(b) })
	return names
}

// namedRows returns the rows that may have changed, given the Names and Bases of an Update; mu is held.
func (c *Catalog) namedRows(m *machine.Machine, rows, bases []string) (names []string) {
	for _, name := range rows {
		names = append(names, name, record.BaseTopic(name)) // orders.dead comes with orders:1.dead
	}
	slices.Sort(bases)
	for _, base := range slices.Compact(bases) {
		names = append(names, c.rowNames(base)...)
		names = append(names, m.RowNames(base)...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
