package machine

import (
	"fmt"

	"github.com/logd-io/logd/internal/replica/state/entry"
)

// This file refuses the entries that must not precede the switch to their format.

// errNoTopics refuses an entry that no leader writes before it has enabled topics.
var errNoTopics = fmt.Errorf("%w: topics are not enabled", entry.ErrMalformed)

// checkFormat refuses an entry before the switch to the format that it needs. Members of an older version stop at it, and this
// node's state must not get ahead of what they can read.
func (m *Machine) checkFormat(needed int) error {
	if m.Format() >= needed {
		return nil
	}
	return fmt.Errorf("%w: the cluster has not switched to format %d", entry.ErrMalformed, needed)
}

// checkBatchFormat returns an error if the cluster's format has no such batch.
func (m *Machine) checkBatchFormat(b *entry.Batch) error {
	switch {
	case m.Format() < entry.FormatTables && b.NeedsTables():
		return m.checkFormat(entry.FormatTables)
	case m.topics == nil && !b.Legacy:
		return errNoTopics
	case m.Format() < entry.Format6: // no batch needs a later one
		return m.checkFormat(b.NeededFormat())
	}
	return nil
}

// checkControlFormat returns an error if the cluster's format has no such control entry.
func (m *Machine) checkControlFormat(c *entry.Control) error {
	switch {
	case m.topics == nil && c.NeedsTopics():
		return errNoTopics
	case m.Format() < entry.FormatTables && c.NeedsTables():
		return m.checkFormat(entry.FormatTables)
	}
	return m.checkFormat(c.NeededFormat())
}
