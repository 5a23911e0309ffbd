package replica_test

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// uniqueJob returns a write to the key "a" by the bare name "docs", which expects the key to be absent.
func uniqueJob() record.Part {
	return keyedPart("docs", "a", "v2", &record.KeyCondition{Expect: record.ExpectAbsent})
}

func TestAConditionNoticesAWriteInFlightInAnotherPartition(t *testing.T) {
	t.Parallel()
	other := (record.PartitionOfKey([]byte("a"), 3) + 1) % 3
	for _, sharesEntry := range []bool{false, true} {
		withKeyedJobs(t, record.TopicConfig{Partitions: 3}, func(t *testing.T, c keyedJobs) {
			b := replica.Batch{Parts: []record.Part{uniqueJob()}, Count: 1, Client: replica.Client{ReadsLocations: true}, Timestamp: time.Now().UnixNano()}
			got := c.behind(writeIn(record.RowName("docs", other), "a", "v1"), sharesEntry, b)[0]
			conflict, ok := errors.AsType[apierr.KeyConflict](got.Err)
			require.True(t, ok, "%v", got.Err)
			require.Equal(t, apierr.KeyConflict{
				Topic: "docs", TopicID: c.topic(record.RowName("docs", other)).ID, Key: "a", Exists: true, HasPartition: true, Partition: uint32(other),
			}, conflict)
		})
	}
}
