package dispatch_test

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// batchReader is an instance of a service that reads as the HTTP API does. Only every third record has an output.
type batchReader struct {
	batch record.Mark // its Span is 0 if the reader holds no batch
	done  string
}

func (r *batchReader) take(l *leader, n, end record.Offset) {
	batch := ask(billing, r.done, 0)
	batch.MaxRecords = int(n)
	s, err := l.d.Next(l.ctx, alice, batch)
	require.NoError(l.t, err)
	if len(s.Records) > 0 {
		r.batch = s.Done
		r.batch.Span = uint64(len(s.Records)) // a single record's token has none
		require.Equal(l.t, min(s.Records[0].Offset+n, end), s.Done.Offset)
	}
}

// finish returns the outputs that it has appended. It leaves a batch without any to the commit of the next take.
func (r *batchReader) finish(l *leader) (outputs []record.Offset) {
	done := r.batch
	*r = batchReader{done: done.Token()}
	for offset := done.Offset - record.Offset(done.Span); offset < done.Offset; offset++ {
		if offset%3 == 0 {
			outputs = append(outputs, offset)
		}
	}
	if outputs == nil {
		return nil
	}
	require.NoError(l.t, l.d.ResolveOutput(&done))
	v := l.appendPart(record.Part{Topic: "out", Count: 1, Records: []byte{0}, Done: &done})
	if v == machine.Accepted {
		return outputs
	}
	if v == machine.Moved {
		r.done = ""
	}
	return nil
}

// D7
func TestRacingBatchesGiveEachRecordOneOutput(t *testing.T) {
	const end = 151
	for seed := range uint64(10) {
		withLeader(t, func(t *testing.T, l *leader) {
			rng := rand.New(rand.NewPCG(seed, 0))
			l.fill(end)
			readers := []*batchReader{{}, {}}
			var outputs []record.Offset
			for range 1000 {
				switch r, n := readers[rng.IntN(2)], rng.IntN(50); {
				case n == 0:
					l.elect() // the pending commits are lost
				case n == 1:
					*r = batchReader{}
				case n < 10:
					advance(60 * time.Millisecond)
				case r.batch.Span == 0:
					r.take(l, 1+record.Offset(rng.IntN(6)), end)
				default:
					outputs = append(outputs, r.finish(l)...)
				}
			}
			require.Equal(t, slices.Compact(slices.Sorted(slices.Values(outputs))), outputs, "seed %d: a record has two outputs", seed)
			require.Len(t, outputs, end/3+1, "seed %d: a record has no output", seed)
		})
	}
}
