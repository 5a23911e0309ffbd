package catalog

import (
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// LargestPart returns the size of the largest part that any partition of a topic has ever got, if that is above 1 MiB.
// Otherwise it returns 0. A read must reserve memory by it, and not by max.message.bytes, which may have fallen since.
func (c *Catalog) LargestPart(topic string) int {
	if !c.hasLargeParts.Load() { // most clusters have none, and their reads need no lock for this
		return 0
	}
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.largestParts[record.BaseTopic(topic)]
}

// noteLargePart precedes the publication of t's new records; mu is held.
func (c *Catalog) noteLargePart(t *machine.Topic) {
	if t.LargestPart == 0 {
		return
	}
	if c.largestParts == nil {
		c.largestParts = make(map[string]int)
	}
	name := record.BaseTopic(t.Name)
	c.largestParts[name] = max(c.largestParts[name], int(t.LargestPart))
	c.hasLargeParts.Store(true)
}
