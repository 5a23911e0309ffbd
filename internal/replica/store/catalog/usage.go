package catalog

import (
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
)

// Usage says how near the named topics are to their limits. MaxTopics is 0 until this node has applied limits.
type Usage struct {
	Topics, MaxTopics, StateBytes, MaxStateBytes int
	FullestShare                                 float64 // see machine.FullestShare
}

// Usage returns the current figures.
func (c *Catalog) Usage() Usage {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return Usage{
		Topics: max(len(c.slots)-1, 0), MaxTopics: int(c.summary.Limits.Max),
		StateBytes: c.summary.StateBytes, MaxStateBytes: maxStateBytes(&c.summary), FullestShare: c.shares.fullest,
	}
}

// CountWholeTopics returns the number of topics besides "default". Unlike Usage, it counts a topic's partitions as one.
func (c *Catalog) CountWholeTopics() int {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return max(len(c.slots)-c.laterSlots-1, 0)
}

// maxStateBytes returns the size at which the state is full. The limits are counts, so the result is the size at
// which the current mix of kinds would reach a limit. That keeps alerts on the ratio of the two sizes correct.
func maxStateBytes(s *machine.Summary) int {
	n, l := s.Counts, &s.Limits
	// Before the switch, the limits on cursors and queues are 0, and their ratios would raise a false alarm.
	if l.Cursors == 0 || n == (entry.Counts{}) {
		return machine.MaxTopicBytes
	}
	ratio := func(used, limit uint32) float64 { return float64(used) / float64(max(limit, 1)) }
	return int(float64(s.StateBytes) / max(ratio(n.Topics, l.Max), ratio(n.Cursors, l.Cursors), ratio(n.Queues, l.Queues)))
}

// Format returns the cluster's format, as far as this node has applied the log.
func (c *Catalog) Format() int { return max(int(c.format.Load()), entry.FormatLog) }

// Limits returns the limits in force, which are zero until this node has applied limits.
func (c *Catalog) Limits() entry.Limits {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.summary.Limits
}

// AppliedBytes returns the total size of all entries that were ever applied.
func (c *Catalog) AppliedBytes() uint64 {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.bytes
}
