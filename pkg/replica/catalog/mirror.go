package catalog

import (
	"fmt"

	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/machine"
)

// Version returns the index of an entry whose effects are fully visible to later calls.
func (c *Catalog) Version() uint64 { return c.version.Load() }

// Links returns the links to other clusters. They are immutable, and include those of the topics that earlier calls returned.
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

// CanCut reports whether no atomic batch has records on both sides of a readable position. The parts of such a
// batch share their entry and their time.
func (c *Catalog) CanCut(position record.Position) (bool, error) {
	before, err := c.log.BatchAt(uint64(position) - 1)
	if err != nil {
		return false, err
	}
	after, err := c.log.BatchAt(uint64(position))
	return before.Index != after.Index || before.Timestamp != after.Timestamp, err
}

// NextID returns an id and a position. A later List shows every undeleted topic below that id, and
// all other topics have their records from that position on.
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
