package catalog

import (
	"context"
	"iter"
	"math"
	"strings"

	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/machine"
)

// listStep is how many rows an iterator copies each time it takes the lock. It yields them without the lock, so a slow
// caller does not delay writes.
const listStep = 64

// List returns a consistent snapshot of all topics, sorted by name, or ErrRestoring.
func (c *Catalog) List() ([]Topic, error) { return c.list("", math.MaxInt) }

// TopicsAfter yields, by name, the topics that have the prefix and follow the name after. At least the first n are from
// one moment. It ends with the first error, which is ErrRestoring.
func (c *Catalog) TopicsAfter(prefix, after string, n int) iter.Seq2[Topic, error] {
	return func(yield func(Topic, error) bool) {
		for from := max(prefix, after+"\x00"); ; {
			list, err := c.list(from, max(n, listStep))
			if err != nil {
				yield(Topic{}, err)
			}
			for _, t := range list {
				if !strings.HasPrefix(t.Name, prefix) || !yield(t, nil) {
					return
				}
			}
			if len(list) < max(n, listStep) {
				return
			}
			from = list[len(list)-1].Name + "\x00"
		}
	}
}

func (c *Catalog) list(from string, n int) ([]Topic, error) {
	c.mu.RLock()
	list, err := c.copyTopics(from, n)
	c.mu.RUnlock()
	return c.dateDefault(list), err
}

// copyTopics returns the first n topics from a name on; mu is held.
func (c *Catalog) copyTopics(from string, n int) ([]Topic, error) {
	position, err := c.nextPosition()
	if err != nil {
		return nil, err
	}
	list := make([]Topic, 0, min(n, len(c.slots)))
	add := func(name string) bool {
		if t, err := c.topicAt(name, position); err == nil {
			list = append(list, t)
		}
		return len(list) < n
	}
	if len(c.slots) == 0 && from <= record.DefaultTopic {
		add(record.DefaultTopic)
	}
	c.names.AscendGreaterOrEqual(from, add)
	return list, nil
}

// dateDefault fills in the default topic's LastWrite from the log if it is missing.
func (c *Catalog) dateDefault(list []Topic) []Topic {
	for i := range list {
		if t := &list[i]; t.ID == record.DefaultTopicID && t.LastWrite == 0 && t.HasRecords() {
			if newest, err := c.log.BatchAt(uint64(t.PositionAfter) - 1); err == nil {
				t.LastWrite = newest.Timestamp
			}
		}
	}
	return list
}

// Consumers returns a consistent snapshot of all cursors and queues, sorted. They are immutable.
func (c *Catalog) Consumers() []*machine.Consumer {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return copyConsumers(c.consumers, record.Consumer{}, math.MaxInt)
}

// ConsumersFrom yields, in order, the consumers of from's kind, beginning at that name. They are immutable.
func (c *Catalog) ConsumersFrom(from record.Consumer) iter.Seq[*machine.Consumer] {
	tree := c.consumers
	if from.Queue {
		tree = c.queues
	}
	return func(yield func(*machine.Consumer) bool) {
		for next := from; ; {
			c.mu.RLock()
			list := copyConsumers(tree, next, listStep+1)
			c.mu.RUnlock()
			for _, k := range list[:min(len(list), listStep)] {
				if k.Queue == from.Queue && !yield(k) {
					return
				}
			}
			if len(list) <= listStep {
				return
			}
			next = list[listStep].Consumer
		}
	}
}

// copyConsumers returns the first n consumers from a name on; mu is held.
func copyConsumers(tree *consumerTree, from record.Consumer, n int) []*machine.Consumer {
	list := make([]*machine.Consumer, 0, min(n, tree.Len()))
	tree.AscendGreaterOrEqual(namedConsumer{name: from}, func(k namedConsumer) bool {
		list = append(list, k.state)
		return len(list) < n
	})
	return list
}

// Snapshot returns the results of List and Consumers as of the same entry. So a consumed record is finished if and only
// if the records that were produced together with its Done mark are in their topics. It waits while entries are being
// applied. The queues' Jobs are frozen.
func (c *Catalog) Snapshot(ctx context.Context) ([]Topic, []*machine.Consumer, error) {
	m, err := c.Moment(ctx)
	return m.Topics, m.Consumers, err
}

// Moment is the state just after the entry at index Version.
type Moment struct {
	Version   uint64
	Format    int
	Topics    []Topic
	Consumers []*machine.Consumer
	Links     []machine.Link
	// Later topics have ids from NextID on, and records from Position on.
	NextID   uint64
	Position record.Position
}

// Moment is Snapshot with the further facts that a mirror needs.
func (c *Catalog) Moment(ctx context.Context) (Moment, error) {
	if err := c.lockShown(ctx, math.MaxUint64); err != nil {
		return Moment{}, err
	}
	topics, err := c.copyTopics("", math.MaxInt)
	m := Moment{
		Version: c.Version(), Format: c.summary.Format, Consumers: copyConsumers(c.consumers, record.Consumer{}, math.MaxInt),
		Links: c.links, NextID: max(c.nextID, record.DefaultTopicID+1), Position: c.published,
	}
	for i, k := range m.Consumers {
		m.Consumers[i] = k.Frozen()
	}
	c.mu.Unlock()
	m.Topics = c.dateDefault(topics)
	return m, err
}

// lockShown locks mu once no entry up to that index is being applied.
func (c *Catalog) lockShown(ctx context.Context, index uint64) error {
	c.mu.Lock()
	for c.isApplying && c.Version() < index {
		shown := c.shown.Next()
		c.mu.Unlock()
		if err := wait.For(ctx, shown); err != nil {
			return err
		}
		c.mu.Lock()
	}
	return nil
}
