package produce_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestABatchLeavesSpaceForTheHeadersOfAnAppendOnlyTopic(t *testing.T) {
	withFixture(t, nil, func(t *testing.T, s fixture) {
		batches := s.holdRecords()
		var calls []*pendingCall
		for range 3 {
			calls = append(calls, s.call(to("audit", slices.Repeat([]string{"x"}, 5000)...)))
		}
		s.Lead("a")
		for i, c := range calls {
			c.requireOffsets(uint64(i) * 5000)
		}
		require.Equal(t, []int{2, 1}, batches())
	})
}
