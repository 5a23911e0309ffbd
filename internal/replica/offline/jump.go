package offline

import (
	"errors"
	"time"

	"github.com/logd-io/logd/internal/replica/export"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// jumpEntries returns the entries that make the topics of m continue at a record.JumpTarget, or none for 0. Gaps need format 6.
// The new cluster has no other member yet that could object to the switch.
func jumpEntries(m *machine.Machine, to record.Offset) (entries [][]byte) {
	if to == 0 {
		return nil
	}
	if m.Format() < entry.Format6 {
		limits := m.Summary().Limits
		if m.Format() < entry.FormatTables { // it lacks some limits, and the first leader sets its own
			limits = importLimits(new(export.Header))
		}
		entries = append(entries, entry.SwitchFormat(entry.Format6, limits, time.Now().UnixNano()))
	}
	return append(entries, entry.AppendGap(entry.Jump{To: to}))
}

// jumpAfterLog is jumpEntries for the state at the end of the node's log.
func (o *Node) jumpAfterLog() ([][]byte, error) {
	if o.JumpTo == 0 {
		return nil, nil
	}
	next, err := o.NextStart()
	if err != nil {
		return nil, err
	}
	m, err := o.stateAt(next.Last)
	if m == nil || err != nil && !errors.As(err, new(corruptionError)) {
		return nil, err
	}
	return jumpEntries(m, o.JumpTo), nil
}
