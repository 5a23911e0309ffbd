package machine_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

var roomyLimits = entry.Limits{Max: 20_000, Cursors: 10, Queues: 10}

func newTargetIn(t *testing.T, format int) *target {
	m := &target{machine.New(), t}
	m.requireVerdict(machine.Accepted, entry.SetFormat(format, roomyLimits))
	return m
}

func restoreEntry(op entry.MirrorOp, peer, topic string, lastErasure int64) []byte {
	return entry.ChangeMirror(entry.MirrorChange{
		Op: op, Peer: peer, Patterns: entry.Patterns{topic}, Restore: entry.RestoreChange{IsSet: true, LastErasure: lastErasure},
	})
}

func (m *target) datedErasure(topic string, at int64) []byte {
	t, _ := m.Topic(topic)
	return entry.Erase(&manifest.Erase{Topic: t.ID, Ranges: []manifest.Range{{From: 0, To: 1}}, Time: at})
}

func (m *target) clearEntry(topic string) []byte {
	t, _ := m.Topic(topic)
	return entry.ChangeMirror(entry.MirrorChange{
		Op: entry.Clear, Peer: sourceUUID, Patterns: entry.Patterns{"t"}, Restore: entry.RestoreChange{IsSet: true, TopicID: t.ID},
	})
}

func deleteEntry(topic string) []byte {
	return entry.ChangeTopic(entry.TopicChange{Op: entry.Delete, Name: topic})
}

func TestARestoreKeepsClientsOutUntilItsPromotion(t *testing.T) {
	m := newTargetIn(t, entry.Format5)
	m.requireVerdict(machine.Accepted, writeEntry("t"))
	m.requireVerdict(machine.NotFollowing, restoreEntry(entry.Promote, sourceUUID, "t", 0))
	for range 2 {
		m.requireVerdict(machine.Accepted, restoreEntry(entry.Follow, sourceUUID, "t", 0))
	}
	m.requireVerdict(machine.Restoring, writeEntry("t"))
	m.requireVerdict(machine.Restoring, writeEntry("t.dead"))
	m.requireVerdict(machine.Accepted, writeEntry("t2"))
	m.requireVerdict(machine.Restoring, m.datedErasure("t", 5))
	m.requireVerdict(machine.Restoring, restoreEntry(entry.Follow, thirdUUID, "t", 0))
	m.requireVerdict(machine.Conflict, restoreEntry(entry.Follow, sourceUUID, "t2", 0))
	m.requireVerdict(machine.Restoring, linkEntry(entry.Promote, sourceUUID, "t"))
	present, _ := m.Topic("t")
	m.requireVerdict(machine.Conflict, bindEntry(entry.Binding{Name: "t", SourceID: 7, TargetID: present.ID, First: 1}))

	m.requireVerdict(machine.Conflict, m.clearEntry("t2"))
	deletion := m.clearEntry("t")
	for range 2 {
		m.requireVerdict(machine.Accepted, deletion)
	}
	m.requireVerdict(machine.Restoring, entry.ChangeTopic(entry.TopicChange{Op: entry.Create, Name: "t"}))
	m.requireVerdict(machine.Accepted, bindEntry(entry.Binding{Name: "t", SourceID: 7}))
	m.requireVerdict(machine.Accepted, m.copyEntry(sourceUUID, 7, 0, 2))
	for range 2 {
		m.requireVerdict(machine.Accepted, restoreEntry(entry.Promote, sourceUUID, "t", 0))
	}
	m.requireVerdict(machine.Accepted, writeEntry("t"))
	m.requireVerdict(machine.NotFollowing, restoreEntry(entry.Abort, sourceUUID, "t", 0))
	m.requireVerdict(machine.NotFollowing, restoreEntry(entry.Follow, sourceUUID, "t", 0))
	restored, _ := m.Topic("t")
	require.EqualValues(t, 3, restored.Next)
}

func TestAnAbortDeletesOnlyTheCopies(t *testing.T) {
	m := newTargetIn(t, entry.Format5)
	m.requireVerdict(machine.Accepted, writeEntry("t.dead"))
	m.requireVerdict(machine.Accepted, restoreEntry(entry.Follow, sourceUUID, "t", 0))
	m.requireVerdict(machine.Accepted, bindEntry(entry.Binding{Name: "t", SourceID: 7, Config: record.TopicConfig{Partitions: 3, AppendOnly: true}}))
	m.requireVerdict(machine.Accepted, m.copyEntry(sourceUUID, 7, 0, 2))
	for range 2 {
		m.requireVerdict(machine.Accepted, restoreEntry(entry.Abort, sourceUUID, "t", 0))
	}
	var left []string
	for topic := range m.Topics() {
		left = append(left, topic.Name)
	}
	require.Equal(t, []string{"default", "t.dead"}, left)

	// The aborted command may still run.
	m.requireVerdict(machine.NotFollowing, m.clearEntry("t.dead"))
	m.requireVerdict(machine.NotFollowing, bindEntry(entry.Binding{Name: "t", SourceID: 7}))
	m.requireVerdict(machine.NotFollowing, restoreEntry(entry.Promote, sourceUUID, "t", 0))
	m.requireVerdict(machine.Restoring, linkEntry(entry.Follow, sourceUUID, "t"))
	m.requireVerdict(machine.Deleted, writeEntry("t"))
	m.requireVerdict(machine.Accepted, restoreEntry(entry.Follow, thirdUUID, "t", 0))
}

func TestARestoreNeedsItsTopicForItself(t *testing.T) {
	for op, want := range map[entry.MirrorOp]machine.Verdict{entry.Follow: machine.Mirrored, entry.Seal: machine.Sealed} {
		for _, pattern := range []string{"*", "t", "t.dead"} {
			m := newTargetIn(t, entry.Format5)
			m.requireVerdict(machine.Accepted, linkEntry(op, thirdUUID, pattern))
			m.requireVerdict(want, restoreEntry(entry.Follow, sourceUUID, "t", 0))
		}
	}
	for _, name := range []string{"default", "t.dead", "t:1", "t*"} {
		_, err := entry.DecodeControl(restoreEntry(entry.Follow, sourceUUID, name, 0))
		require.ErrorIs(t, err, entry.ErrMalformed, name)
	}
	_, err := newTargetIn(t, entry.FormatExtended).Apply(9, 1, false, restoreEntry(entry.Follow, sourceUUID, "t", 0), new(machine.Result))
	require.ErrorContains(t, err, "has not switched to format 5")
}

func (m *target) requireLastErasure(topic string, at int64, isExact bool) {
	m.t.Helper()
	gotAt, gotExact := m.LastErasure(topic)
	require.Equal(m.t, at, gotAt, topic)
	require.Equal(m.t, isExact, gotExact, topic)
}

func TestTheLastErasureOutlivesItsTopic(t *testing.T) {
	m := newTargetIn(t, entry.Format5)
	m.requireVerdict(machine.Accepted, writeEntry("t"))
	m.requireVerdict(machine.Accepted, writeEntry("t.dead"))
	m.requireLastErasure("t", 0, true)
	m.requireVerdict(machine.Accepted, m.datedErasure("t", 100))
	m.requireVerdict(machine.Accepted, m.datedErasure("t.dead", 50)) // the clock has gone back
	m.requireVerdict(machine.Accepted, deleteEntry("t"))
	m.requireLastErasure("t", 101, true)
	m.requireLastErasure("u", 0, true)
	m.requireVerdict(machine.Stale, restoreEntry(entry.Follow, sourceUUID, "t", 100))
	m.requireVerdict(machine.Accepted, restoreEntry(entry.Follow, sourceUUID, "t", 101))
}

func TestTheSwitchDatesTheErasuresOfOlderFormats(t *testing.T) {
	m := newTargetIn(t, entry.FormatExtended)
	m.requireVerdict(machine.Accepted, entry.SwitchFormat(entry.Format5, roomyLimits, 70))
	m.requireLastErasure("t", 0, true)

	m = newTargetIn(t, entry.FormatExtended)
	m.requireVerdict(machine.Accepted, writeEntry("t"))
	m.requireVerdict(machine.Accepted, m.datedErasure("t", 0))
	m.requireVerdict(machine.Accepted, entry.SwitchFormat(entry.Format5, roomyLimits, 70))
	m.requireVerdict(machine.Accepted, entry.SwitchFormat(entry.Format5, roomyLimits, 90))
	m.requireLastErasure("t", 70, false)
}

func TestAFullTableForgetsTheOldestErasure(t *testing.T) {
	m := newTargetIn(t, entry.Format5)
	apply := func(data []byte) {
		var result machine.Result
		_, err := m.Apply(m.Applied+1, 1, false, data, &result)
		require.NoError(t, err)
		require.Equal(t, machine.Accepted, result.Change)
	}
	for i := range machine.MaxErasedNames + 1 {
		name := fmt.Sprint("t", i)
		apply(writeEntry(name))
		apply(m.datedErasure(name, int64(1000+i)))
		apply(deleteEntry(name))
		// A finished purge keeps the table of erased ranges small.
		apply(entry.Swap(&manifest.Swap{Last: manifest.Number{Term: 1, Counter: uint64(i + 1)}, Purged: m.Manifest().Requested}))
	}
	m.requireVerdict(machine.Accepted, writeEntry("other")) // also loads a checkpoint
	m.requireLastErasure("t0", 1000, false)
	m.requireLastErasure("t1", 1001, true)
	m.requireLastErasure("other", 1000, false)
}
