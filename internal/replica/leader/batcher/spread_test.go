package batcher

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestABatchHasNoMorePiecesThanAMirrorCanCopy(t *testing.T) {
	part := record.Part{Topic: strings.Repeat("t", record.MaxTopicName), Count: 5000}
	for i := range part.Count {
		part.Records = append(part.Records, records(field(5, fmt.Sprint(i)))...)
	}
	withParts := func(n int) *Batch {
		b := &Batch{Parts: slices.Repeat([]record.Part{part}, n), Count: uint32(n) * part.Count, Client: Client{ReadsLocations: true}}
		for i := range n {
			b.spreadPart(i, i, record.MaxPartitions)
		}
		return b
	}
	r := newRig(t)
	r.submit(*withParts(4))
	r.submit(*withParts(1))
	r.submit(*withParts(1))
	require.Len(t, r.queue[0].waiting, 1, "the limit holds for an entry too")
	require.Len(t, r.queue[1].waiting, 2)
	require.ErrorContains(t, r.refusal(*withParts(6)), "use one part for each topic")
	withEchoes := withParts(4)
	withEchoes.Echoes = slices.Repeat([]entry.Echo{{Records: make([]byte, 100)}}, record.MaxPartitions)
	require.ErrorContains(t, r.refusal(*withEchoes), "split the batch")
}
