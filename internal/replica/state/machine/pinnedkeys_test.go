package machine_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

// newPinnedKey has a pinned job at offset 0, a job at 1 and a tombstone at 2, in format 3. None of them is fresh.
func newPinnedKey(t *testing.T) keeping {
	m := newKeeping(t)
	keys := entry.TopicChange{Op: entry.Update, Name: "t", Config: record.TopicConfig{Keys: record.KeysHistory}, Fields: record.SetsKeys}
	m.requireVerdict(machine.Accepted, entry.ChangeTopic(keys))
	m.requireVerdict(machine.Accepted, queueEntry(entry.Ensure, record.Consumer{Topic: "t", Name: "q", Queue: true}, 0))
	part := record.Part{Topic: "t", Count: 3, Due: 1000, Records: record.AppendToBatch(make([]byte, 2), record.Tombstone([]byte("ann"), 1))}
	require.Equal(t, machine.Accepted, m.produce(part))
	m.requireVerdict(machine.Accepted, m.keepEntry(entry.RaiseFloor, 1))
	return m
}

// passEnd returns the last swap of a pass that has seen the topic as it is now.
func (m keeping) passEnd() []byte {
	t := m.topic()
	progress := manifest.Compaction{Clean: t.Next, PassedAt: 1, Aging: t.Next, AgingSince: 1}
	return entry.Swap(&manifest.Swap{
		Last:      manifest.Number{Term: 1, Counter: m.Applied},
		Compacted: []manifest.Compacted{{Compaction: progress, Topic: t.ID, Mode: t.Config.Keys, CoversPins: t.Keys.CoversPins()}},
	})
}

func TestFormat3LetsTheFloorPassTombstones(t *testing.T) {
	m := newPinnedKey(t)
	m.requireVerdict(machine.Accepted, m.keepEntry(entry.RaiseFloor, 3))
	require.Zero(t, m.topic().Keys.PinsSince)
}

// K3.
func TestOnlyAPassAfterTheSwitchFreesATombstone(t *testing.T) {
	m := newPinnedKey(t)
	m.requireVerdict(machine.Accepted, m.passEnd())
	inFlight := m.passEnd()
	m.requireVerdict(machine.Accepted, entry.SetFormat(entry.FormatExtended, m.Summary().Limits))
	require.Zero(t, m.topic().Keys.Aging)
	require.True(t, new(m.topic()).AwaitsPass())
	m.requireVerdict(machine.Stale, inFlight)
	m.requireVerdict(machine.Stale, m.keepEntry(entry.RaiseFloor, 3))

	m.requireVerdict(machine.Accepted, m.passEnd())
	require.False(t, new(m.topic()).AwaitsPass())
	m.requireVerdict(machine.Accepted, m.keepEntry(entry.RaiseFloor, 3))
}
