package server_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func (*node) IsBacklogged() bool { return false }

// I40 of replica. TestMain makes the pool overwrite the memory of each request.
func TestLargeBatchesOutliveTheirPooledMemory(t *testing.T) {
	r := startTopics(t, "")
	large := strings.Repeat("v", 200<<10)
	tiny := slices.Repeat([]string{""}, 30_000) // with their timestamps, they outgrow the pooled buffer
	req := batchOf([]string{"a", large, "last"}, append([]string{"b"}, tiny...))
	once := withRequestID(t, "1")
	require.False(t, call(r.root.ProduceBatch(once, req)).ok(t).Duplicate)
	require.True(t, call(r.root.ProduceBatch(once, req)).ok(t).Duplicate)
	call(r.root.ProduceBatch(r.ctx, batchOf([]string{"a", large + "2"}, []string{"a", large + "3"}))).ok(t)
	require.True(t, slices.Equal([]string{large, "last", large + "2", large + "3"}, r.all("a")))
}
