package packer

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/manifest"
)

func TestNoCallWaitsWhileAnotherAsksTheMembers(t *testing.T) {
	var w swapWatch
	swap := manifest.Number{Term: 1, Counter: 1}
	begin := func() [2]bool {
		isKnown, mayAsk := w.begin(swap)
		return [2]bool{isKnown, mayAsk}
	}
	require.Equal(t, [2]bool{false, true}, begin())
	require.Equal(t, [2]bool{false, false}, begin())
	w.end(swap, true)
	require.Equal(t, [2]bool{true, false}, begin())
}
