package catalog

import (
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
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
	c.lockReadable(c.mu.RLocker())
	defer c.mu.RUnlock()
	position, err := c.nextPosition()
	if err != nil {
		return nil, err
	}
	names := c.rowNames(base)
	if names == nil {
		return nil, ErrNotFound
	}
	rows := make([]Topic, 0, len(names))
	for _, name := range names {
		t, err := c.topicAt(name, position)
		if err != nil && name == base {
			return nil, err
		}
		if err != nil { // the partition is new, and the log has yet to publish its first records
			staged := &c.slots[name].staged
			t = Topic{Topic: machine.Topic{ID: staged.ID, Name: name, Config: staged.Config}, Position: position}
		}
		rows = append(rows, t)
	}
	return rows, nil
}

// Select returns the rows that a caller's name stands for: one partition, or all of a bare name.
func (c *Catalog) Select(name string) ([]Topic, error) {
	row, namesPartition := record.ResolveTopic(name)
	if !namesPartition && c.Partitions(row) > 1 {
		return c.Rows(row)
	}
	t, err := c.Find(row)
	if err != nil {
		return nil, err
	}
	return []Topic{t}, nil
}

// ShownName returns the name by which callers reach a row. That is orders:0 for orders, if the topic has further partitions.
func (c *Catalog) ShownName(row string) string {
	if record.BaseTopic(row) == row && c.Partitions(row) > 1 {
		return record.PartitionName(row, 0)
	}
	return row
}

// ShownNames yields, in the order of record.CompareTopics, the ShownName of each row, if it has the prefix and follows the name after.
// A prefix like orders:0 is yielded itself, so that it also finds a topic with one partition. Some names may have no row.
func (c *Catalog) ShownNames(prefix, after string) iter.Seq[string] {
	return func(yield func(string) bool) {
		var siblings []string // the order of bytes differs only among names that are equal through their colon
		flush := func() bool {
			slices.SortFunc(siblings, record.CompareTopics)
			for _, name := range siblings {
				if record.CompareTopics(name, after) > 0 && !yield(name) {
					return false
				}
			}
			siblings = siblings[:0]
			return true
		}
		for name := range c.shownNamesByBytes(prefix, throughColon(after)) {
			if len(siblings) > 0 && throughColon(name) != throughColon(siblings[0]) && !flush() {
				return
			}
			siblings = append(siblings, name)
		}
		flush()
	}
}

// throughColon drops what follows the colon of a name.
func throughColon(name string) string {
	_, rest, _ := strings.Cut(name, ":")
	return name[:len(name)-len(rest)]
}

func (c *Catalog) shownNamesByBytes(prefix, after string) iter.Seq[string] {
	return func(yield func(string) bool) {
		last := after
		offer := func(name string) bool {
			if name <= last || name < prefix {
				return true
			}
			last = name
			return strings.HasPrefix(name, prefix) && yield(name)
		}
		if record.BaseTopic(prefix) != prefix && !offer(prefix) {
			return
		}
		var lastStem string
		for row := range c.namesFrom(max(prefix, after)) {
			var names []string
			if stem, _, hasColon := strings.Cut(row, ":"); hasColon && stem != lastStem {
				lastStem = stem
				names = c.firstPartitions(stem) // they sort right before the stem's other partitions
			}
			if c.ShownName(row) == row {
				names = append(names, row)
			}
			for _, name := range names {
				if !offer(name) {
					return
				}
			}
		}
	}
}

// firstPartitions returns those of stem:0, stem:0.dead and so on that have further partitions.
func (c *Catalog) firstPartitions(stem string) (names []string) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	for base := stem; len(base) <= record.MaxStoredName; base += record.DeadSuffix {
		if c.slots[base] != nil && c.partitions(base) > 1 {
			names = append(names, record.PartitionName(base, 0))
		}
	}
	return names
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
	names = slices.Clone(rows)
	slices.Sort(bases)
	for _, base := range slices.Compact(bases) {
		names = append(names, c.rowNames(base)...)
		names = append(names, m.RowNames(base)...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
