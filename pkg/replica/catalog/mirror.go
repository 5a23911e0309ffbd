package catalog

import (
	"context"
	"fmt"

	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/entry"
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

// refuseCopy returns the error for the use of a cursor or a queue that a mirror would overwrite.
func refuseCopy(name record.Consumer) error {
	return &record.InvalidError{Field: "topic", Why: fmt.Sprintf(
		"%q is a mirror's copy, whose cursors and queues follow the source until logd mirror promote; read it by offset", name.Topic)}
}

// Group describes the atomic group of a stored batch.
type Group struct {
	Index    uint64       // of its entry
	Done     *record.Mark // immutable, and the same pointer for all batches of the group; nil: it has none
	IsCopied bool
	InputID  uint64 // if IsCopied: see entry.Batch.InputID
}

// Groups finds the groups of batches. It decodes an entry once if the positions ascend. One goroutine uses it.
type Groups struct {
	log   Log
	index uint64
	byPos map[uint32]Group // the parts of that entry whose group has a done
}

// Groups returns a new Groups.
func (c *Catalog) Groups() *Groups { return &Groups{log: c.log, byPos: map[uint32]Group{}} }

// At returns the group of the batch at a readable position. Only this function knows where a done is stored.
func (g *Groups) At(position record.Position) (Group, error) {
	a, err := g.log.BatchAt(uint64(position))
	if err == nil && a.Index != g.index {
		var e commitlog.Entry
		if e, err = g.log.Entry(a.Index); err == nil {
			clear(g.byPos)
			g.index, err = a.Index, entry.Batches(e.Data, g.add)
		}
	}
	group := g.byPos[a.Pos]
	group.Index = a.Index
	return group, err
}

func (g *Groups) add(b *entry.Batch) {
	for from, parts := range record.Groups(b.Parts) {
		if done := parts[0].Done; done != nil && entry.IsOutcome(done) {
			for _, pos := range b.PartPos[from:][:len(parts)] {
				g.byPos[pos] = Group{Done: done, IsCopied: b.Copied, InputID: b.InputID()}
			}
		}
	}
}

// Input returns a consumer, or nil, and its topic. Unlike Consumer, it also serves copies. It waits until the consumer is at
// least as new as the entry at index, whose records must be readable.
func (c *Catalog) Input(ctx context.Context, name record.Consumer, index uint64) (Topic, *machine.Consumer, error) {
	if err := c.lockShown(ctx, index); err != nil {
		return Topic{}, nil, err
	}
	defer c.mu.Unlock()
	t, err := c.find(name.Topic)
	if s, exists := c.consumers.Get(namedConsumer{name: name}); exists {
		return t, s.state, err
	}
	return t, nil, err
}
