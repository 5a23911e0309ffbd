package catalog

import (
	"fmt"

	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/machine"
)

// Version returns the index of an entry whose effects are fully visible to later calls.
func (c *Catalog) Version() uint64 { return c.version.Load() }

// Links returns the mirror links to other clusters. The result is immutable, and includes the link of every topic that
// the catalog has returned before.
func (c *Catalog) Links() []machine.Link {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.links
}

// Locate returns the position of the record of t at offset, and when it was appended, in unix ns.
func (c *Catalog) Locate(t Topic, offset record.Offset) (_ record.Position, appended int64, err error) {
	var a commitlog.Applied
	if record.Position(offset) < t.split {
		a, err = c.log.BatchAt(uint64(offset))
		return record.Position(offset), a.Timestamp, err
	}
	a, err = c.log.FindInChain(t.chain(), uint64(offset))
	return record.Position(a.FirstOffset + uint64(offset) - a.Link.Offset), a.Timestamp, err
}

// CanCut reports whether the log can be split at a readable position without splitting an atomic batch. It relies on
// the parts of such a batch having the same entry and the same timestamp.
func (c *Catalog) CanCut(position record.Position) (bool, error) {
	before, err := c.log.BatchAt(uint64(position) - 1)
	if err != nil {
		return false, err
	}
	after, err := c.log.BatchAt(uint64(position))
	return before.Index != after.Index || before.Timestamp != after.Timestamp, err
}

// NextID returns the id of the next new topic, and a position. A later List includes every undeleted topic with a
// lower id. All other topics have records only at or after that position.
func (c *Catalog) NextID() (uint64, record.Position) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return max(c.nextID, record.DefaultTopicID+1), c.published
}

// refuseCopy returns the error for the use of a cursor or a queue that a mirror would overwrite.
func refuseCopy(name record.Consumer) error {
	return &record.InvalidError{Field: "topic", Why: fmt.Sprintf(
		"%q is a mirror's copy, whose cursors and queues follow the source until logd mirror promote; read it by offset", name.Topic)}
}
