package offline

import (
	"errors"
	"time"

	"github.com/logd-io/logd/internal/base/clock"
	"github.com/logd-io/logd/internal/replica/export"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// pauseSince returns the pause of a restore that ends now. It is zero if the source is recent, or its time unknown.
func pauseSince(source time.Time) entry.Pause {
	now := time.Now()
	if source.IsZero() || now.Sub(source) <= clock.Tolerance {
		return entry.Pause{}
	}
	return entry.Pause{From: source.UnixNano(), To: now.UnixNano()}
}

// MigrationWarning is for the operator if SwitchesForGap holds. No node gets to compare its policy with the switch then (I38).
const MigrationWarning = "the data is from before format 6, and the gap switches it to the newest format, which has other permissions and defaults. " +
	"Before you start the node, read Safer defaults in the changelog of v0.6.0. Above all, a policy's lines for principals that end in * now give access"

// SwitchesForGap reports whether a gap up to jumpTo migrates data of that format.
func SwitchesForGap(format int, jumpTo record.Offset) bool {
	return jumpTo != 0 && format < entry.Format6
}

// jumpEntries returns the entries that apply j to all topics of m, or none if it is zero. They need format 6. The new cluster has
// no other member yet that could object to the switch, but a planned move keeps its format.
func jumpEntries(m *machine.Machine, j entry.Jump) (entries [][]byte) {
	if j == (entry.Jump{}) || j.To == 0 && m.Format() < entry.Format6 {
		return nil
	}
	if m.Format() < entry.Format6 {
		limits := m.Summary().Limits
		if m.Format() < entry.FormatTables { // it lacks some limits, and the first leader sets its own
			limits = importLimits(new(export.Header))
		}
		entries = append(entries, entry.SwitchFormat(entry.NewestFormat, limits, time.Now().UnixNano()))
	}
	return append(entries, entry.AppendGap(j))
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
	return jumpEntries(m, entry.Jump{To: o.JumpTo}), nil
}
