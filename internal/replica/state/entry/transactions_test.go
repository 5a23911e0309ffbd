package entry_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

func randomOutcome(random *rand.Rand) entry.Outcome {
	o := entry.Outcome{Transaction: record.Transaction{ProducerID: 1 + random.Int64N(1<<62), Opened: 1 + random.Uint64N(1<<62)}, IsCommit: random.IntN(2) == 0}
	for i := range random.IntN(4) {
		o.Offsets = append(o.Offsets, entry.OutcomeOffset{Group: "g", Topic: fmt.Sprint("t:", i+1), Offset: random.Int64(), SourceID: random.Uint64()})
	}
	return o
}

func randomCall(random *rand.Rand) *entry.TransactionCall {
	c := &entry.TransactionCall{
		Op: entry.InitProducer + entry.TransactionOp(random.IntN(int(entry.PurgeAborted))), ID: "id \xff", Ticket: random.Uint64(), Owner: random.Uint64(),
		Producer: entry.Producer{ID: random.Int64(), Epoch: uint16(random.Uint32())}, Time: random.Int64(), Timeout: time.Duration(random.Int64()),
		Source: "0f0e0d0c-0b0a-4908-8706-050403020100", SourceIndex: random.Uint64(),
	}
	for i := range random.IntN(4) {
		c.Partitions = append(c.Partitions, record.RowName("t", i))
	}
	if c.Op == entry.AddOffsets {
		c.Offsets = &entry.GroupCommit{Group: "g", Generation: -1, Offsets: []entry.GroupOffset{{Topic: "t", Offset: random.Int64(), Metadata: "m"}}}
	} else {
		c.Outcome = new(randomOutcome(random)).Encode()
	}
	return c
}

func decodeCall(data []byte) (c *entry.TransactionCall, outcomePos uint32, err error) {
	err = entry.Batches(data, func(b *entry.Batch) {
		c = b.Call
		outcomePos = b.OutcomePos()
	})
	return c, outcomePos, err
}

func TestACallSurvivesItsEncoding(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		want := randomCall(random)
		require.NoError(t, want.Check())
		data := entry.AppendTransactionCall(entry.BeginData(nil, 1), want)
		got, at, err := decodeCall(data)
		require.NoError(t, err)
		require.Equal(t, want, got)
		require.Equal(t, string(want.Outcome), string(data[at:][:len(want.Outcome)]), "the offset index points at the outcome")
		require.LessOrEqual(t, len(data)-int(at), want.Size())
		_, _, err = decodeCall(data[:at+uint32(random.IntN(len(data)-int(at)))])
		require.Error(t, err)

		outcome := randomOutcome(random)
		decoded, err := entry.DecodeOutcome(outcome.Encode())
		require.NoError(t, err)
		require.Equal(t, outcome, decoded)
	}
}

func FuzzTransactionCall(f *testing.F) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 16 {
		f.Add(entry.AppendTransactionCall(entry.BeginData(nil, 1), randomCall(random)))
		f.Add(new(randomOutcome(random)).Encode())
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		if o, err := entry.DecodeOutcome(data); err == nil {
			require.Equal(t, data, o.Encode())
		}
		c, _, err := decodeCall(data)
		if err != nil || c == nil {
			return
		}
		again, _, err := decodeCall(entry.AppendTransactionCall(entry.BeginData(nil, 1), c))
		require.NoError(t, err)
		require.Equal(t, c, again)
	})
}
