package batcher

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/record"
)

func TestABatchHasNoMorePiecesThanAMirrorCanCopy(t *testing.T) {
	part := record.Part{Topic: strings.Repeat("t", record.MaxTopicName), Count: 5000}
	for i := range part.Count {
		part.Records = append(part.Records, records(field(5, fmt.Sprint(i)))...)
	}
	withParts := func(n int) *Batch {
		b := &Batch{Parts: slices.Repeat([]record.Part{part}, n), Count: uint32(n) * part.Count, ReadsLocations: true}
		for i := range n {
			b.spreadPart(i, i, record.MaxPartitions)
		}
		return b
	}
	require.NoError(t, withParts(4).checkPieces())
	require.ErrorContains(t, newRig(t).refusal(*withParts(6)), "use one part for each topic")
}
