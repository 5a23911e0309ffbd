package machine_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

// newErasable has the topic t with one queue.
func newErasable(t *testing.T) *target {
	m := newTarget(t)
	m.requireVerdict(machine.Accepted, entry.SetFormat(entry.FormatTables, entry.Limits{Max: 9, Cursors: 9, Queues: 9, Jobs: 1e6}))
	m.requireVerdict(machine.Accepted, appendEntry(record.Part{Topic: "t", Count: 4, Records: make([]byte, 4)}))
	m.ensureConsumer(copiedQueue)
	return m
}

func (m *target) ensureConsumer(name record.Consumer) {
	m.requireVerdict(machine.Accepted, entry.ChangeConsumer(entry.ConsumerChange{Op: entry.Ensure, Progress: entry.Progress{Consumer: name, QueueConfig: record.DefaultQueueConfig()}}))
}

func appendEntry(p record.Part) []byte {
	return entry.AppendParts(entry.BeginData(nil, 1), &entry.Batch{Count: p.Count, Parts: []record.Part{p}})
}

func (m *target) eraseEntry(topic string, from, to record.Offset) []byte {
	t, _ := m.Topic(topic)
	return entry.Erase(&manifest.Erase{Topic: t.ID, Ranges: []manifest.Range{{From: from, To: to}}})
}

func TestAnErasureRefusesCopiesInFlight(t *testing.T) {
	m, cursor := newErasable(t), record.Consumer{Topic: "t.dead", Name: record.RedriveCursor("q")}
	m.ensureConsumer(cursor)
	mark := func(a record.Action, offset record.Offset) record.Mark {
		return record.Mark{Consumer: copiedQueue, Epoch: m.Consumer(copiedQueue).Epoch, Offset: offset, Attempt: 1, Term: 1, Action: a, JobChange: record.JobChange{Reason: "secret"}}
	}
	copyTo := func(topic string, done record.Mark) []byte {
		return appendEntry(record.Part{Topic: topic, Count: 1, Records: []byte{0}, Done: &done})
	}
	m.requireVerdict(machine.Accepted, entry.AppendMarks(entry.BeginData(nil, 1), mark(record.Lease, 0), mark(record.Lease, 1), mark(record.Lease, 2)))
	m.requireVerdict(machine.Accepted, copyTo("t.dead", mark(record.Bury, 1)))
	require.Contains(t, string(m.Encode()), "secret")

	m.requireVerdict(machine.Accepted, m.eraseEntry("t", 1, 4))
	m.requireVerdict(machine.Accepted, m.eraseEntry("t.dead", 0, 1))
	m.requireVerdict(machine.AlreadyDone, copyTo("t.dead", mark(record.Bury, 2)))
	m.requireVerdict(machine.AlreadyDone, copyTo("t", record.Mark{Consumer: cursor, Epoch: m.Consumer(cursor).Epoch, Offset: 1}))
	m.requireVerdict(machine.Accepted, entry.AppendMarks(entry.BeginData(nil, 1), mark(record.Lease, 3)))
	for offset, want := range []jobs.State{jobs.Leased, jobs.Finished, jobs.Finished, jobs.Fresh} {
		m.requireJob(record.Offset(offset), want)
	}
	require.NotContains(t, string(m.Encode()), "secret")
}

func TestErasingManyJobsTakesSeveralEntries(t *testing.T) {
	m, part := newErasable(t), record.Part{Topic: "t", Count: 1000, Records: make([]byte, 1000)}
	part.Schedule(7)
	for range 66 {
		applyNext(t, m.Machine, appendEntry(part))
	}
	m.requireVerdict(machine.TooManyJobs, m.eraseEntry("t", 0, 66_004))
	m.requireVerdict(machine.Accepted, m.eraseEntry("t", 0, 66_004))
	require.Zero(t, m.Summary().JobRows)
}
