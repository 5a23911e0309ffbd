package catalog

import (
	"context"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/machine"
)

// consumerSlot is a cursor or a queue in the catalog.
type consumerSlot struct {
	state   *machine.Consumer // immutable
	changed wait.Signal
	moved   wait.Signal // fired when the consumer gets a new epoch or is deleted
}

// ShowConsumers copies the named consumers from m, which makes their state visible to readers. The caller calls it
// after every Wake. In that order no consumer is ahead of its topic, and a consumed record does not appear finished
// before the records that were produced together with its Done mark are readable.
func (c *Catalog) ShowConsumers(m *machine.Machine, names map[record.Consumer]struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name := range names {
		c.show(name, m.Consumer(name))
	}
	c.showChanges()
	c.version.Store(m.Applied)
	c.isApplying = false
	c.shown.Fire()
}

// loadConsumers replaces all consumers with those of m; mu is held.
func (c *Catalog) loadConsumers(m *machine.Machine) {
	for name := range c.consumers {
		c.show(name, nil)
	}
	for state := range m.Consumers() {
		c.show(state.Consumer, state)
	}
}

// show replaces one consumer, or removes it if state is nil; mu is held.
func (c *Catalog) show(name record.Consumer, state *machine.Consumer) {
	s := c.consumers[name]
	if s != nil {
		s.changed.Fire()
		if state == nil || state.Epoch != s.state.Epoch {
			s.moved.Fire()
		}
	}
	switch {
	case state == nil:
		delete(c.consumers, name)
	case s == nil:
		c.consumers[name] = &consumerSlot{state: state}
	default:
		s.state = state
	}
}

// dropConsumers removes the consumers of a topic in the step that removes the topic; mu is held.
func (c *Catalog) dropConsumers(topic string) {
	for name := range c.consumers {
		if name.Topic == topic {
			c.show(name, nil)
		}
	}
}

// ConsumerView is a consumer and its topic at one moment.
type ConsumerView struct {
	Topic    Topic
	Consumer *machine.Consumer // immutable; nil: it does not exist, and the channels are nil

	// Each channel is closed at the next such event, and when the consumer is deleted.
	Changed <-chan struct{} // any change of the consumer
	Moved   <-chan struct{} // a new epoch
	// Grew is closed when the topic gets records.
	Grew <-chan struct{}
}

// Consumer returns a cursor or a queue with its topic. Its errors are those of Find, and a
// *record.InvalidError for a mirror's copy.
func (c *Catalog) Consumer(name record.Consumer) (ConsumerView, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	t, err := c.find(name.Topic)
	if t.IsCopy() {
		err = refuseCopy(name)
	}
	s := c.consumers[name]
	if err != nil || s == nil {
		return ConsumerView{Topic: t}, err
	}
	return ConsumerView{t, s.state, s.changed.Next(), s.moved.Next(), c.slots[name.Topic].grew.Next()}, nil
}

// Consumers returns a consistent snapshot of all cursors and queues, sorted. They are immutable.
func (c *Catalog) Consumers() []*machine.Consumer {
	c.mu.RLock()
	list := c.listConsumers()
	c.mu.RUnlock()
	return sorted(list)
}

// listConsumers returns all consumers in any order; mu is held.
func (c *Catalog) listConsumers() []*machine.Consumer {
	list := make([]*machine.Consumer, 0, len(c.consumers))
	for _, s := range c.consumers {
		list = append(list, s.state)
	}
	return list
}

func sorted(list []*machine.Consumer) []*machine.Consumer {
	slices.SortFunc(list, func(a, b *machine.Consumer) int { return a.Compare(b.Consumer) })
	return list
}

// Snapshot returns the results of List and Consumers as of the same entry. So a consumed record is finished if and only
// if the records that were produced together with its Done mark are in their topics. It waits while entries are being
// applied.
func (c *Catalog) Snapshot(ctx context.Context) ([]Topic, []*machine.Consumer, error) {
	c.mu.Lock()
	for c.isApplying {
		shown := c.shown.Next()
		c.mu.Unlock()
		if err := wait.For(ctx, shown); err != nil {
			return nil, nil, err
		}
		c.mu.Lock()
	}
	topics, err := c.list()
	consumers := c.listConsumers()
	c.mu.Unlock()
	return c.finishList(topics), sorted(consumers), err
}

// Lag is how far a consumer is behind its topic.
type Lag struct {
	Records uint64        // how many readable records are unfinished
	Age     time.Duration // time since the oldest such record was appended
	Gone    uint64        // unfinished records that retention has deleted, and the consumer has not skipped yet
}

// Lag returns the lag of a consumer at the time now. It reads the index, but no records.
func (c *Catalog) Lag(consumer *machine.Consumer, now time.Time) (Lag, error) {
	t, err := c.Find(consumer.Topic)
	if err != nil || consumer.FirstOpen() >= t.Next {
		return Lag{}, err
	}
	lowest, err := c.Lowest(t)
	first, count := consumer.Unfinished(lowest, t.Next)
	_, all := consumer.Unfinished(0, t.Next)
	if err != nil || count == 0 {
		return Lag{Gone: all - count}, err
	}
	_, appended, err := c.Locate(t, first)
	if err != nil {
		return Lag{Records: count}, err
	}
	return Lag{count, max(now.Sub(time.Unix(0, appended)), 0), all - count}, nil
}
