package catalog

import (
	"context"
	"fmt"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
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

// TopicRestoreError refuses a client until logd topic restore has finished a topic, or is aborted. The client may retry.
type TopicRestoreError struct{ Topic string }

func (e *TopicRestoreError) Error() string {
	return fmt.Sprintf("topic %q is being restored; if logd topic restore no longer runs, repeat it, or end it with -abort", e.Topic)
}

// CheckRestore returns a *TopicRestoreError while the named topic or partition is being restored, whether it exists or not.
// A reader would take a part of its records or cursors for all of them. Call it before the lookup that it guards. In the other
// order, the restore could end just after the lookup has found half a topic.
func (c *Catalog) CheckRestore(name string) error {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.checkRestore(name)
}

// checkRestore is CheckRestore with mu held.
func (c *Catalog) checkRestore(name string) error {
	if machine.IsRestoring(c.links, name) {
		return &TopicRestoreError{record.BaseTopic(name)}
	}
	return nil
}

// Restoring returns the partitions for which CheckRestore fails.
func (c *Catalog) Restoring() (rows []Topic) {
	for _, l := range c.Links() {
		if !l.IsRestore || l.State != entry.Follow {
			continue
		}
		for _, name := range entry.WithLetters(l.Patterns[0]) {
			found, _ := c.Rows(name) // the topic may be missing; a node that replays its log does not lead
			rows = append(rows, found...)
		}
	}
	return rows
}

// FindForClient is Find with CheckRestore, as of the same moment.
func (c *Catalog) FindForClient(name string) (Topic, error) {
	c.lockReadable(c.mu.RLocker())
	defer c.mu.RUnlock()
	if err := c.checkRestore(name); err != nil {
		return Topic{}, err
	}
	return c.find(name)
}

// refuseCopy returns the error for the use of a cursor or a queue that a mirror would overwrite.
func refuseCopy(name record.Consumer) error {
	return &record.InvalidError{Field: "topic", Why: fmt.Sprintf(
		"%q is a mirror's copy, whose cursors and queues follow the source until logd mirror promote; read it by offset", name.Topic)}
}

// Input returns a consumer, or nil, and its topic. Unlike Consumer, it also serves copies. It waits until the consumer is at
// least as new as the entry at index, whose records must be readable.
func (cs *Consumers) Input(ctx context.Context, name record.Consumer, index uint64) (Topic, *machine.Consumer, error) {
	if err := cs.c.lockShown(ctx, index); err != nil {
		return Topic{}, nil, err
	}
	defer cs.c.mu.Unlock()
	t, err := cs.c.find(name.Topic)
	if s, exists := cs.all.Get(namedConsumer{name: name}); exists {
		return t, s.state, err
	}
	return t, nil, err
}
