package machine_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

var sparedLimits = entry.Limits{Max: 9, Cursors: 9, Queues: 9, Jobs: 200_000}

func withQueueIn(t *testing.T, format int, config record.TopicConfig) (keeping, record.Consumer) {
	m := keeping{newTarget(t)}
	queue := record.Consumer{Topic: "t", Name: "q", Queue: true}
	m.requireVerdict(machine.Accepted, entry.SetFormat(format, sparedLimits))
	m.requireVerdict(machine.Accepted, entry.ChangeTopic(entry.TopicChange{Op: entry.Create, Name: "t", Config: config}))
	m.requireVerdict(machine.Accepted, queueEntry(entry.Ensure, queue, 0))
	return m, queue
}

func TestTheClustersLimitsSpareJobsFromFormat6On(t *testing.T) {
	m, queue := withQueueIn(t, entry.Format5, record.TopicConfig{})
	m.produce(jobsPart(4))
	applyNext(t, m.Machine, entry.SetLowest(1))
	require.EqualValues(t, 1, m.topic().Floor)

	applyNext(t, m.Machine, entry.SetFormat(entry.Format6, sparedLimits))
	restored, err := machine.Decode(m.Encode())
	require.NoError(t, err)
	for _, node := range []*machine.Machine{m.Machine, restored} {
		applyNext(t, node, entry.SetLowest(2))
		applyNext(t, node, entry.CutCheckedTopics([]entry.Cut{{Topic: m.topic().ID, Floor: 3}}, nil))
	}
	require.EqualValues(t, 1, m.topic().Floor)
	require.Equal(t, m.Fingerprint(), restored.Fingerprint())

	m.requireVerdict(machine.Accepted, queueEntry(entry.Remove, queue, 0))
	applyNext(t, m.Machine, entry.SetLowest(2))
	require.EqualValues(t, 2, m.topic().Floor)
}

func TestACopyKeepsItsRecordsUntilItsQueuesArrive(t *testing.T) {
	awaiting := machine.Topic{ID: 2, PositionAfter: 1, Origin: machine.Origin{ID: 7, AwaitsQueues: true}}
	require.Equal(t, machine.KeepAge, awaiting.FloorKey().Age)
	require.Zero(t, awaiting.FloorLimit(nil, 0))
	awaiting.Config.RetainAge = time.Hour
	require.Equal(t, time.Hour, awaiting.FloorKey().Age, "its own age deletes jobs in the source too")
}

func TestTheSwitchSparesScheduledRecordsWithoutAQueue(t *testing.T) {
	m := keeping{newTarget(t)}
	m.requireVerdict(machine.Accepted, entry.SetFormat(entry.Format5, sparedLimits))
	job := record.Part{Topic: "t", Count: 1, Records: record.AppendToBatch(nil, record.AppendHeader(nil, "text", "remind"))}
	job.Schedule(record.DueAt(time.Now().Add(time.Hour)))
	require.Equal(t, machine.Accepted, m.produce(job))
	require.Zero(t, m.topic().Unclaimed)

	applyNext(t, m.Machine, entry.SetFormat(entry.Format6, sparedLimits))
	restored, err := machine.Decode(m.Encode())
	require.NoError(t, err)
	for _, node := range []*machine.Machine{m.Machine, restored} {
		applyNext(t, node, entry.SetLowest(1))
	}
	require.Zero(t, m.topic().Floor)
	require.Equal(t, m.Fingerprint(), restored.Fingerprint())
}
