package machine_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

func (m *target) requireGaps(topic string, want record.Gaps) {
	m.t.Helper()
	restored, err := machine.Decode(m.Encode())
	require.NoError(m.t, err)
	t, _ := restored.Topic(topic)
	require.Equal(m.t, want, t.Gaps())
}

func TestJumpsWithoutARecordBetweenThemLeaveOneGap(t *testing.T) {
	m := newTargetIn(t, entry.Format6)
	m.requireVerdict(machine.Accepted, writeEntry("t"))
	position := m.Next
	for _, to := range []record.Offset{1 << 40, 1 << 50} {
		m.requireVerdict(machine.Accepted, entry.AppendGap(entry.Jump{To: to}))
	}
	require.Equal(t, position, m.Next)
	m.requireVerdict(machine.Accepted, writeEntry("t"))
	m.requireVerdict(machine.Accepted, entry.AppendGap(entry.Jump{To: 100})) // the clock has gone back
	m.requireGaps("t", record.Gaps{{From: 1, To: 1 << 50}, {From: 1<<50 + 1, To: 1<<50 + 101}})

	old := newTargetIn(t, entry.Format5)
	_, err := old.Apply(old.Applied+1, 1, false, entry.AppendGap(entry.Jump{To: 100}), new(machine.Result))
	require.ErrorIs(t, err, entry.ErrMalformed)
}

func TestARestoreJumpsIfTheClusterHasForgottenTheEnd(t *testing.T) {
	for deletedSince, want := range map[int]record.Offset{1: 4, machine.MaxFormerEnds: 1000} {
		m := newTargetIn(t, entry.Format6)
		for range 3 {
			m.requireVerdict(machine.Accepted, writeEntry("t"))
		}
		m.requireVerdict(machine.Accepted, deleteEntry("t"))
		for i := range deletedSince {
			name := fmt.Sprint("other-", i)
			for _, data := range [][]byte{entry.ChangeTopic(entry.TopicChange{Op: entry.Create, Name: name}), deleteEntry(name)} {
				_, err := m.Apply(m.Applied+1, 1, false, data, new(machine.Result))
				require.NoError(t, err)
			}
		}
		m.requireVerdict(machine.Accepted, restoreEntry(entry.Follow, sourceUUID, "t", 0))
		m.requireVerdict(machine.Accepted, bindEntry(entry.Binding{Name: "t", SourceID: 7}))
		m.requireVerdict(machine.Accepted, m.copyEntry(sourceUUID, 7, 0, 2))
		for range 2 { // a repeated promotion adds nothing
			m.requireVerdict(machine.Accepted, entry.ChangeMirror(entry.MirrorChange{
				Op: entry.Promote, Peer: sourceUUID, Patterns: entry.Patterns{"t"}, JumpTo: 1000, Restore: entry.RestoreChange{IsSet: true},
			}))
		}
		m.requireGaps("t", record.Gaps{{From: 2, To: want}})
	}
}
