package machine_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// affectedInFormat5 returns a machine in which format 6 changes the rules for the topics "t", "shared" and "early".
func affectedInFormat5(t *testing.T) keeping {
	m, _ := withQueueIn(t, entry.Format5, record.TopicConfig{Keys: record.KeysHistory})
	m.requireVerdict(machine.Accepted, queueEntry(entry.Ensure, record.Consumer{Topic: "t", Name: "second", Queue: true}, 0))
	require.Empty(t, m.EffectsOfSwitch(false))
	require.Equal(t, machine.Accepted, m.produce(record.Part{Topic: "t", Count: 1, Records: record.AppendToBatch(nil, record.Tombstone([]byte("k"), 1))}))

	require.Equal(t, machine.Accepted, m.produce(record.Part{Topic: "shared", Count: 1, Records: []byte{0}}))
	m.requireVerdict(machine.Accepted, queueEntry(entry.Ensure, record.Consumer{Topic: "shared", Name: "q", Queue: true}, 0))

	job := record.Part{Topic: "early", Count: 1, Records: record.AppendToBatch(nil, record.AppendHeader(nil, "text", "remind"))}
	job.Schedule(record.DueAt(time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC)))
	require.Equal(t, machine.Accepted, m.produce(job))
	return m
}

func TestTheEffectsOfASwitchFromFormat5(t *testing.T) {
	m := affectedInFormat5(t)
	require.Len(t, m.EffectsOfSwitch(false), 1)
	got := m.EffectsOfSwitch(true)
	require.Len(t, got, 3, "%q", got)
	require.Contains(t, got[0], `topic "early", whose scheduled jobs wait for a queue`)
	require.Contains(t, got[1], `unfinished jobs of queue "q" of topic "shared"`)
	require.Contains(t, got[2], `Topic "t" has several queues`)

	applyNext(t, m.Machine, entry.SetFormat(entry.Format6, sparedLimits))
	require.Empty(t, m.EffectsOfSwitch(true))
}

func TestAMigrationDoesAllThatTheSwitchToFormat6Does(t *testing.T) {
	stepwise, straight := affectedInFormat5(t), affectedInFormat5(t)
	applyNext(t, stepwise.Machine, entry.SetFormat(entry.Format6, sparedLimits))
	applyNext(t, straight.Machine, entry.SetFormat(entry.NewestFormat, sparedLimits))
	require.NotZero(t, straight.Consumer(record.Consumer{Topic: "t", Name: "second", Queue: true}).OldHolesEnd)
	require.Equal(t, slices.Collect(stepwise.Topics()), slices.Collect(straight.Topics()))
	require.Equal(t, consumersOf(stepwise.Machine), consumersOf(straight.Machine))
}

// A repetition would make a queue miss the jobs that it has lost since the first switch.
func TestTheSwitchFromFormat6LeavesQueuesAlone(t *testing.T) {
	m, queue := withQueueIn(t, entry.Format6, record.TopicConfig{Keys: record.KeysHistory})
	require.Equal(t, machine.Accepted, m.produce(record.Part{Topic: "t", Count: 1, Records: record.AppendToBatch(nil, record.Tombstone([]byte("k"), 1))}))
	applyNext(t, m.Machine, entry.SetFormat(entry.NewestFormat, sparedLimits))
	require.Zero(t, m.Consumer(queue).OldHolesEnd)
}
