package machine

import (
	"fmt"

	"github.com/logd-io/logd/internal/replica/state/entry"
)

// This file refuses the entries that must not precede the switch to their format.

// errNoTopics refuses an entry that no leader writes before it has enabled topics.
var errNoTopics = fmt.Errorf("%w: topics are not enabled", entry.ErrMalformed)

// errNoTables refuses an entry that no leader writes before the switch to format 3.
var errNoTables = fmt.Errorf("%w: the cluster has not switched to format 3", entry.ErrMalformed)

// checkExtension refuses a feature before the switch to its format. Members of an older version stop at it, and this node's
// state must not get ahead of what they can read.
func (m *Machine) checkExtension(x entry.Extension, topic string) error {
	if x == "" || m.Format() >= x.Format() {
		return nil
	}
	return fmt.Errorf("%w: topic %q has %s, but the cluster has not switched to format %d", entry.ErrMalformed, topic, x, x.Format())
}

// checkBatchFormat returns an error if the cluster's format has no such batch.
func (m *Machine) checkBatchFormat(b *entry.Batch) error {
	switch {
	case m.Format() < entry.FormatTables && b.NeedsTables():
		return errNoTables
	case m.topics == nil && !b.Legacy:
		return errNoTopics
	case m.Format() < entry.Format5:
		return m.checkExtension(b.Extension())
	}
	return nil
}

// checkControlFormat returns an error if the cluster's format has no such control entry.
func (m *Machine) checkControlFormat(c *entry.Control) error {
	switch {
	case m.topics == nil && needsTopics(c):
		return errNoTopics
	case m.Format() < entry.FormatTables && c.NeedsTables():
		return errNoTables
	case m.Format() < entry.Format5:
		return m.checkExtension(c.Extension())
	}
	return nil
}

// needsTopics reports whether c is of a kind that format 2 has added.
func needsTopics(c *entry.Control) bool {
	return c.Topic != nil || c.Floors != nil || c.Consumer != nil || c.Mirror != nil
}
