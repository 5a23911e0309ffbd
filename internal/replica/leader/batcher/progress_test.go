package batcher

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

var cursorCommit = record.Mark{Consumer: record.Consumer{Topic: "in", Name: "c"}, Epoch: 1, Offset: 1}

func TestProgressIsOneBatchOfItsEntry(t *testing.T) {
	commit := &entry.GroupCommit{Offsets: []entry.GroupOffset{{Topic: "in"}}}
	call := &entry.TransactionCall{ID: "shop"}
	for _, c := range []struct {
		progress Progress
		want     []byte
	}{
		{Marks(cursorCommit, cursorCommit), entry.AppendMarks(entry.BeginData(nil, 1), cursorCommit, cursorCommit)},
		{GroupCommit(commit), entry.AppendGroupCommit(entry.BeginData(nil, 1), commit)},
		{TransactionCall(call), entry.AppendTransactionCall(entry.BeginData(nil, 1), call)},
	} {
		r := newRig(t)
		_, err := r.SubmitProgress(c.progress)
		require.NoError(t, err)
		require.Equal(t, c.want, r.takeRound()[0].encode())
	}
}

func TestProgressKeepsItsPlaceAmongBatches(t *testing.T) {
	r := newRig(t)
	before := r.submit(withRecords(Batch{Count: 1}, records("a")))
	marks, err := r.SubmitProgress(Marks(cursorCommit))
	require.NoError(t, err)
	after := r.submit(withRecords(Batch{Count: 1}, records("b")))
	var hasMarks []bool
	require.NoError(t, entry.Batches(r.queue[0].encode(), func(b *entry.Batch) { hasMarks = append(hasMarks, b.Marks != nil) }))
	require.Equal(t, []bool{false, true, false}, hasMarks)

	r.commit()
	for offset, p := range []*PendingBatch{before, after} {
		res, err := p.Result()
		require.NoError(t, err)
		require.EqualValues(t, offset, res.FirstOffset)
	}
	res, err := marks.Result()
	require.NoError(t, err)
	require.Equal(t, Result{Position: 2, Marks: []machine.Verdict{machine.Moved}}, res, "the cursor does not exist")
	require.Zero(t, r.Load())
}

func TestEmptyProgressIsRefused(t *testing.T) {
	require.ErrorAs(t, Marks().Check(), new(*record.InvalidError))
}
