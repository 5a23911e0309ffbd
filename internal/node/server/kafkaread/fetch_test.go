package kafkaread

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// A commit adds no bytes. Without a read, its records would wait for the call's deadline.
func TestTheEndOfATransactionIsWorthARead(t *testing.T) {
	f := &fetch{partitions: make([]partition, 2)}
	f.req.MinBytes = 1
	held := &f.partitions[1]
	held.topic.Bytes = 100
	held.topic.Transactions.DecidedAt = 7
	held.last = partitionRead{topicBytes: 100, decidedAt: 7}
	require.False(t, f.isWorthReading())
	held.topic.Transactions.DecidedAt = 9
	require.True(t, f.isWorthReading())
}
