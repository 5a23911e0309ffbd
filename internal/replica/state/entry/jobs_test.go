package entry_test

import (
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/wire/record"
)

// jobEntries returns entries whose fields take as much space as they can.
func jobEntries() (marks []record.Mark, change entry.ConsumerChange, data, control []byte) {
	const most = math.MaxUint64
	mail := record.Consumer{Topic: strings.Repeat("t", 123), Name: strings.Repeat("q", 128), Queue: true}
	m := record.Mark{Consumer: mail, Epoch: most, Offset: most, Attempt: 255, Term: most, Action: record.Bury, JobChange: record.JobChange{
		Time: most >> 1, Key: most, Worker: most, Process: most >> 32, Duration: most >> 32, Reason: strings.Repeat("r", record.MaxJobError), Expired: true,
	}}
	marks = []record.Mark{m, m, {Consumer: mail, Epoch: 1}, {Consumer: mail, Epoch: 1, Action: record.Cancel}, m}
	data = entry.AppendMarks(entry.BeginData(nil, 2), marks[:4]...)
	data = entry.AppendParts(data, &entry.Batch{Count: 1, Parts: []record.Part{{Topic: "out", Count: 1, Records: []byte{0}, Done: &m, Due: 7}}})
	change = entry.ConsumerChange{
		Op: entry.Restore, TopicID: 1, Fields: record.SetsDeadAge, Creator: 3, Time: 4, Pages: []jobs.Page{{To: 9, Rows: []jobs.Job{{Offset: 1, State: jobs.Dead}}}},
		Progress: entry.Progress{Consumer: mail, Next: 9, Dead: 5, Skipped: 6, FirstLetter: 7, QueueConfig: record.DefaultQueueConfig().Effective()},
	}
	return marks, change, data, entry.ChangeConsumer(change)
}

func TestEntriesAboutJobs(t *testing.T) {
	marks, change, data, control := jobEntries()
	var got []record.Mark
	require.NoError(t, entry.Batches(data, func(b *entry.Batch) {
		require.True(t, b.NeedsTables())
		got = append(got, b.Marks...)
		if b.Parts != nil {
			got = append(got, *b.Parts[0].Done)
			require.EqualValues(t, 7, b.Parts[0].Due)
		}
	}))
	require.Equal(t, marks, got)
	require.LessOrEqual(t, len(entry.AppendMarks(nil, marks[:2]...)), (&entry.Batch{Marks: marks[:2]}).Size())
	require.False(t, entry.HasRecords(entry.AppendMarks(entry.BeginData(nil, 1), marks...)), "queues must drain on a low disk")
	c, err := entry.DecodeControl(control)
	require.NoError(t, err)
	require.Equal(t, &change, c.Consumer)
}

var wholeChange = entry.ConsumerChange{
	Op: entry.Ensure, Progress: entry.Progress{Consumer: record.Consumer{Topic: "t", Name: "c"}, Next: 9},
	IsWhole: true, MustExist: true, Starts: []entry.PartitionStart{{}, {Next: 2, Clean: 1}},
}

func TestAChangeOfAllPartitionsHasAStartForEach(t *testing.T) {
	c, err := entry.DecodeControl(entry.ChangeConsumer(wholeChange))
	require.NoError(t, err)
	require.Equal(t, &wholeChange, c.Consumer)
	require.Equal(t, entry.FormatExtended, c.NeededFormat())
	for partition, want := range []record.Offset{9, 0, 2, 0} {
		require.Equal(t, want, c.Consumer.InRow(record.RowName("t", partition)).Next)
	}
	c.Consumer.Topic = "t:1"
	require.Error(t, c.Consumer.Check())
}

func FuzzJobEntries(f *testing.F) {
	_, _, data, control := jobEntries()
	f.Add(data)
	f.Add(control)
	f.Add(entry.ChangeConsumer(wholeChange))
	f.Add(entry.ChangeTopic(entry.TopicChange{Op: entry.Trim, Name: "t", ID: 2, Floor: 3}))
	f.Fuzz(func(t *testing.T, data []byte) {
		if c, err := entry.DecodeControl(data); err == nil && c.Consumer != nil && c.Consumer.NeedsTables() {
			require.Equal(t, data, entry.ChangeConsumer(*c.Consumer))
		}
		_ = entry.Batches(data, func(b *entry.Batch) {
			if b.Marks != nil {
				again := entry.AppendMarks(entry.BeginData(nil, 1), b.Marks...)
				require.NoError(t, entry.Batches(again, func(c *entry.Batch) { require.Equal(t, b.Marks, c.Marks) }))
			}
		})
	})
}
