package entry_test

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestEntriesAboutConsumers(t *testing.T) {
	mail := record.Consumer{Topic: "orders", Name: "mail", Queue: true}
	mark := record.Mark{Consumer: mail, Epoch: 1, Offset: 2, Attempt: 3, Action: record.Retry, Due: 4}
	output := entry.Batch{Count: 1, Parts: []record.Part{{Topic: "out", Count: 1, Records: []byte{0}, Done: &mark}}}
	change := entry.ConsumerChange{Op: entry.Ensure, TopicID: 1, Fields: 2, Creator: 3, Time: 4, Progress: entry.Progress{
		Consumer: mail, Next: 9, Dead: 5, Skipped: 6, Open: []entry.Open{{Offset: 7, Failures: 1, Due: 8}},
		QueueConfig: record.QueueConfig{Lease: record.MinLease, MaxAttempts: 2, MaxOpen: 1, Paused: true},
	}}
	first := slices.Clip(entry.AppendMarks(entry.BeginData(nil, 2), mark, mark))
	marks, mixed, control := entry.AppendMarks(first, mark), entry.AppendParts(first, &output), entry.ChangeConsumer(change)
	require.Equal(t, "140e6d4880a9f5511738f4cf94f31324dc8e92535de279a49c3722ea", fmt.Sprintf("%x", sha256.Sum224(slices.Concat(marks, mixed, control))), "the stored format must not change")

	var got []record.Mark
	require.NoError(t, entry.Batches(mixed, func(b *entry.Batch) {
		got = append(got, b.Marks...)
		if b.Parts != nil {
			got = append(got, *b.Parts[0].Done)
		}
	}))
	require.Equal(t, []record.Mark{mark, mark, mark}, got)
	c, err := entry.DecodeControl(control)
	require.NoError(t, err)
	require.Equal(t, &change, c.Consumer)
	require.Len(t, change.Append(nil), change.MaxSize())
	require.Equal(t, []bool{false, true, false}, []bool{entry.HasRecords(marks), entry.HasRecords(mixed), entry.HasRecords(control)})

	for _, whole := range [][]byte{marks, mixed, control} {
		for n := range whole {
			_, err := entry.DecodeControl(whole[:n])
			require.Error(t, err)
			require.Error(t, entry.Batches(whole[:n], func(*entry.Batch) {}))
			flipped := slices.Clone(whole)
			flipped[n] ^= 0xff
			require.NotPanics(t, func() {
				_, _ = entry.DecodeControl(flipped)
				_ = entry.Batches(flipped, func(*entry.Batch) {})
				entry.HasRecords(flipped)
			})
		}
	}
}
