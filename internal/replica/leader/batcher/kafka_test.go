package batcher

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

func kafkaBatchOf(size int) Batch {
	return Batch{Count: 1, Parts: []record.Part{{Topic: "a", Count: 1, Records: make([]byte, size), Kafka: &record.KafkaBatch{ProducerID: -1}}}}
}

// I22.
func TestALargeEntryHasItsRoundToItself(t *testing.T) {
	withBatcher(t, time.Second, func(t *testing.T, b *Batcher, s *slowCommit) {
		for _, size := range []int{1, 1, 2 << 20, 2 << 20, 1} {
			_, err := b.Submit(kafkaBatchOf(size))
			require.NoError(t, err)
			synctest.Wait()
		}
		require.NoError(t, b.WaitDrained(t.Context()))
		require.Len(t, s.entries, 5)
		require.Equal(t, 1, s.maxInFlight)
	})
}

func TestLargeBatchesLeaveSpaceForOtherWriters(t *testing.T) {
	withBatcher(t, time.Second, func(t *testing.T, b *Batcher, _ *slowCommit) {
		b.cfg.MaxBytes = 4<<20 + 4096
		submit := func(size int) error {
			_, err := b.Submit(kafkaBatchOf(size))
			return err
		}
		require.NoError(t, submit(2<<20))
		require.ErrorAs(t, submit(2<<20), new(apierr.Overloaded))
		require.NoError(t, submit(1<<20))
		require.NoError(t, b.WaitDrained(t.Context()))

		require.NoError(t, submit(1))
		require.NoError(t, submit(5<<20), "a batch beyond the limit needs no idle moment")
	})
}

func TestMergingKeepsPartitionsAndKafkaBatchesApart(t *testing.T) {
	native := func(namesPartition bool) Batch {
		return Batch{Count: 1, Parts: []record.Part{{Topic: "a", Count: 1, Records: records(""), NamesPartition: namesPartition}}}
	}
	merged := decodeAll(t, proposalOf(native(true), native(true), native(false), kafkaBatchOf(1), kafkaBatchOf(1)).encode())
	require.Len(t, merged, 4)
	require.True(t, merged[0].Parts[0].NamesPartition)
	require.False(t, merged[1].Parts[0].NamesPartition)
}
