package catalog

import (
	"context"
	"fmt"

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

// refuseCopy returns the error for the use of a cursor or a queue that a mirror would overwrite.
func refuseCopy(name record.Consumer) error {
	return &record.InvalidError{Field: "topic", Why: fmt.Sprintf(
		"%q is a mirror's copy, whose cursors and queues follow the source until logd mirror promote; read it by offset", name.Topic)}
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
