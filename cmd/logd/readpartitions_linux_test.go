package main

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestABrokenPipeNamesEachPartitionAtRisk(t *testing.T) {
	_, user, _ := oneNode(t)
	user.fillPartitions("t")
	p, pipe := user.startIntoPipe("consume -topic t -cursor c")
	_, err := io.ReadFull(pipe, make([]byte, len("a\nb\nc\nd\n")))
	require.NoError(t, err)
	require.NoError(t, pipe.Close())
	p.waitExit(1)
	require.Regexp(t, `(?s)rewind -topic t:0 -to 0 c.*rewind -topic t:2 -to 0 c`, p.stderr.String())
	require.Equal(t, "e\n", user.ok("consume -topic t -cursor c"))
}
