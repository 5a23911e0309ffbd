package machine_test

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

var copiedQueue = record.Consumer{Topic: "t", Name: "q", Queue: true}

// newJobTarget has copied 20 jobs and their queue, as of version 10. It has space for three rows.
func newJobTarget(t *testing.T) *target {
	m := newTarget(t)
	m.requireVerdict(machine.Accepted, entry.SetFormat(entry.FormatTables, entry.Limits{Max: 9, Cursors: 1, Queues: 1, Jobs: 3}))
	m.requireVerdict(machine.Accepted, linkEntry(entry.Follow, sourceUUID, "t"))
	m.requireVerdict(machine.Accepted, bindEntry(entry.Binding{Name: "t", SourceID: 7}))
	m.requireVerdict(machine.Accepted, m.copyEntry(sourceUUID, 7, 0, 20))
	m.requireVerdict(machine.Accepted, syncEntry(entry.Sync, 10, queueAt(1, 0)))
	m.requireVerdict(machine.Accepted, syncEntry(entry.Vouch, 10))
	return m
}

// queueAt returns a queue that has finished the jobs below next, except for the given ones.
func queueAt(run uint64, next record.Offset, rows ...jobs.Job) entry.CopiedConsumer {
	k := entry.CopiedConsumer{SourceID: 7, Progress: entry.Progress{Consumer: copiedQueue, Next: next, QueueConfig: record.DefaultQueueConfig()}}
	k.Run.ID, k.Pages = run, []jobs.Page{{To: next, Rows: rows}}
	return k
}

func syncEntry(op entry.MirrorOp, version uint64, consumers ...entry.CopiedConsumer) []byte {
	return entry.ChangeMirror(entry.MirrorChange{Op: op, Peer: sourceUUID, Version: version, Consumers: consumers})
}

func (m *target) copyOutput(index, inputID uint64, done record.Mark) {
	topic, _ := m.Topic("t")
	data, err := entry.Copy(sourceUUID, []entry.CopiedBatch{{
		Topic: "t", SourceID: 7, Batch: record.Batch{First: topic.Next, Count: 1, Records: []byte{0}}, SourceIndex: index, InputID: inputID, Done: &done,
	}})
	require.NoError(m.t, err)
	m.requireVerdict(machine.Accepted, data)
}

func doneOf(run uint64, offset record.Offset) record.Mark {
	return record.Mark{Consumer: copiedQueue, Epoch: run, Offset: offset}
}

func (m *target) requireJob(offset record.Offset, want jobs.State) {
	m.t.Helper()
	require.Equal(m.t, want, m.Consumer(copiedQueue).Jobs.Get(offset).State)
}

func TestASlowMirrorReopensNoJob(t *testing.T) {
	m := newJobTarget(t)
	m.requireVerdict(machine.Stale, syncEntry(entry.Sync, 9, queueAt(1, 0)))
	m.copyOutput(11, 7, doneOf(1, 0))
	m.requireVerdict(machine.Accepted, syncEntry(entry.BeginRun, 13, queueAt(2, 0)))
	m.requireJob(0, jobs.Fresh)
	m.copyOutput(13, 7, doneOf(2, 1))

	m.requireVerdict(machine.Stale, syncEntry(entry.BeginRun, 11, queueAt(1, 0)))
	m.requireVerdict(machine.Fenced, syncEntry(entry.Sync, 12, queueAt(2, 0)))
	m.requireVerdict(machine.Accepted, syncEntry(entry.BeginRun, 13, queueAt(2, 0)))
	m.requireVerdict(machine.Stale, syncEntry(entry.Reset, 11))
	m.requireJob(1, jobs.Finished)
	require.True(t, m.Links()[0].IsExact && !m.Consumer(copiedQueue).MayRepeat)
}

func TestAMissedDoneIsNotedUntilASnapshotHasIt(t *testing.T) {
	cursor := func(name string) record.Mark {
		return record.Mark{Consumer: record.Consumer{Topic: "t", Name: name}, Offset: 1}
	}
	for name, tc := range map[string]struct {
		miss    func(*target)
		isNamed bool
	}{
		"too many rows": {func(m *target) {
			for i := range record.Offset(4) {
				m.copyOutput(11, 7, doneOf(1, 2*i+1))
			}
			m.requireJob(7, jobs.Fresh)
		}, true},
		"a late output":     {func(m *target) { m.copyOutput(10, 7, doneOf(1, 0)) }, true},
		"an unknown run":    {func(m *target) { m.copyOutput(11, 7, doneOf(5, 1)) }, true},
		"a missing input":   {func(m *target) { m.copyOutput(11, 7, doneOf(1, 99)) }, true},
		"an earlier topic":  {func(m *target) { m.copyOutput(11, 0, doneOf(1, 0)) }, false},
		"too many cursors":  {func(m *target) { m.copyOutput(11, 7, cursor("a")); m.copyOutput(11, 7, cursor("b")) }, false},
		"a released mirror": {func(m *target) { m.requireVerdict(machine.Accepted, m.copyEntry(sourceUUID, 7, 20, 1)) }, false},
		"additional topics": {func(m *target) { m.requireVerdict(machine.Accepted, linkEntry(entry.Follow, sourceUUID, "u")) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			m := newJobTarget(t)
			tc.miss(m)
			m.requireJob(0, jobs.Fresh)
			require.Equal(t, tc.isNamed, m.Links()[0].IsExact)
			half := queueAt(1, 10)
			half.Pages[0].To = 2
			m.requireVerdict(machine.Accepted, syncEntry(entry.Sync, 12, half))
			require.Equal(t, tc.isNamed, m.Consumer(copiedQueue).MayRepeat)
			m.requireVerdict(machine.Accepted, syncEntry(entry.Sync, 12, queueAt(1, 10)))
			require.False(t, m.Consumer(copiedQueue).MayRepeat)
		})
	}
}

// FuzzMirrorJobs checks that whatever a node accepts from a mirror leaves a state that it can store and load.
func FuzzMirrorJobs(f *testing.F) {
	rng := rand.New(rand.NewPCG(1, 0))
	for i := range 200 {
		data := syncEntry(entry.Sync+entry.MirrorOp(i%2), 11, queueAt(2, 9, jobs.Job{Offset: 1, Link: 4}, jobs.Job{Offset: 5, State: jobs.Dead}))
		if i%4 == 3 {
			data = entry.EncodeDone(&record.Mark{Consumer: copiedQueue, Offset: 3, Action: record.Bury, Attempt: 2})
		}
		data[len(data)-1-rng.IntN(min(len(data), 50))] ^= 1 << rng.IntN(9)
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		if done, err := entry.DecodeDone(data); err == nil {
			newJobTarget(t).copyOutput(11, 7, *done)
		}
		if c, err := entry.DecodeControl(data); err == nil && c.Mirror != nil && c.Mirror.NeedsTables() {
			require.Equal(t, data, entry.ChangeMirror(*c.Mirror))
			m := newJobTarget(t)
			_, err := m.Apply(m.Applied+1, 1, false, data, new(machine.Result))
			require.NoError(t, err)
			m.requireVerdict(machine.Accepted, bindEntry())
		}
	})
}

func TestOnlyASnapshotFromAfterItsHolesEndsAFill(t *testing.T) {
	m := newJobTarget(t)
	topic := func() machine.Topic { found, _ := m.Topic("t"); return found }
	change := func(op entry.MirrorOp, version uint64, lowest record.Offset) []byte {
		b := entry.Binding{Name: "t", SourceID: 7, TargetID: topic().ID, Lowest: lowest, Config: record.TopicConfig{RetainSize: 1 << 30, KeepUnfinished: true}}
		return entry.ChangeMirror(entry.MirrorChange{Op: op, Peer: sourceUUID, Version: version, Bindings: []entry.Binding{b}})
	}
	hole, err := entry.Copy(sourceUUID, []entry.CopiedBatch{{Topic: "t", SourceID: 7, Batch: record.Batch{First: 20, Count: 10}}})
	require.NoError(t, err)
	m.requireVerdict(machine.Conflict, hole)
	m.requireVerdict(machine.Accepted, change(entry.SkipGap, 0, 25))
	m.requireVerdict(machine.Accepted, hole)
	m.requireVerdict(machine.Stale, change(entry.Settle, 9, 30))
	m.requireVerdict(machine.Accepted, change(entry.Settle, 11, 25))
	m.requireVerdict(machine.Accepted, change(entry.Settle, 11, 31))
	require.Equal(t, machine.Pins{To: 30, IsFilling: true}, topic().Pins)
	m.requireVerdict(machine.Accepted, change(entry.Settle, 12, 30))
	require.Equal(t, machine.Pins{Filled: 30, To: 30}, topic().Pins)
}
