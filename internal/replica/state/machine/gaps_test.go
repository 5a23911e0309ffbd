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

func TestATopicThatAJumpHasMissedBeginsAfterIt(t *testing.T) {
	m := newTargetIn(t, entry.Format6)
	create := func(name string) []byte { return entry.ChangeTopic(entry.TopicChange{Op: entry.Create, Name: name}) }
	writeAt := func(topic string, expected record.Offset) []byte {
		p := record.Part{Topic: topic, Count: 1, Records: []byte{0}, Conditional: true, Expected: expected}
		return entry.AppendParts(entry.BeginData(nil, 1), &entry.Batch{Count: 1, Parts: []record.Part{p}})
	}
	m.requireVerdict(machine.Accepted, create("deleted-before"))
	m.requireVerdict(machine.Accepted, deleteEntry("deleted-before"))
	m.requireVerdict(machine.Accepted, entry.AppendGap(entry.Jump{To: 1000}))
	var err error
	m.Machine, err = machine.Decode(m.Encode())
	require.NoError(t, err)

	m.requireVerdict(machine.Conflict, writeAt("written", 3))
	m.requireVerdict(machine.Accepted, writeAt("written", 0))
	for _, name := range []string{"created", "deleted-before"} {
		m.requireVerdict(machine.Accepted, create(name))
	}
	for _, name := range []string{"written", "created", "deleted-before"} {
		m.requireGaps(name, record.Gaps{{From: 0, To: 1000}})
	}

	// A deletion, an operator's start and a mirror each choose the first offset.
	m.requireVerdict(machine.Accepted, deleteEntry("created"))
	m.requireVerdict(machine.Accepted, create("created"))
	m.requireVerdict(machine.Accepted, entry.ChangeTopic(entry.TopicChange{Op: entry.Start, Name: "started", First: 7}))
	m.requireVerdict(machine.Accepted, linkEntry(entry.Follow, sourceUUID, "t*"))
	m.requireVerdict(machine.Accepted, bindEntry(entry.Binding{Name: "t", SourceID: 7, First: 10}))
	for name, want := range map[string]record.Offset{"created": 0, "started": 7, "t": 10} {
		got, _ := m.Topic(name)
		require.Equal(t, want, got.Next, name)
	}
}

func TestTheIdleTimeOfARestoredGroupBeginsAnew(t *testing.T) {
	m := newTargetIn(t, entry.Format6)
	for _, name := range []string{"restored", "other"} {
		m.requireVerdict(machine.Accepted, entry.ChangeGroup(entry.GroupChange{Name: name, Time: 5}))
	}
	m.requireVerdict(machine.Accepted, restoreEntry(entry.Follow, sourceUUID, "t", 0))
	m.requireVerdict(machine.Accepted, bindEntry(entry.Binding{Name: "t", SourceID: 7}))
	cursor := entry.CopiedConsumer{SourceID: 7, Progress: entry.Progress{Consumer: record.Consumer{Topic: "t", Name: "restored"}}}
	m.requireVerdict(machine.Accepted, entry.ChangeMirror(entry.MirrorChange{Op: entry.Bind, Peer: sourceUUID, Version: 1, Consumers: []entry.CopiedConsumer{cursor}}))
	m.requireVerdict(machine.Accepted, restoreEntry(entry.Promote, sourceUUID, "t", 0))
	activeAt := map[string]int64{}
	for g := range m.Groups {
		activeAt[g.Name] = g.ActiveAt
	}
	require.Equal(t, map[string]int64{"restored": 0, "other": 5}, activeAt)
}
