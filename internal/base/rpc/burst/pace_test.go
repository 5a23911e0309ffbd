package burst_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/base/rpc/burst"
	"github.com/logd-io/logd/internal/testutil"
)

// fill returns the memory of a full burst of 1,000-byte records.
func fill(b *burst.Builder) int {
	rec := make([]byte, 1000)
	for b.HasRoomToJoin(len(rec)) {
		b.Join(len(rec), func(to []byte) []byte { return append(to, rec...) })
	}
	m := b.Take()
	defer m.Free()
	return m.Memory()
}

func TestOnlyAFastReaderGetsLargeMessages(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		budget := membudget.New(64<<20, nil)
		b := &burst.Builder{Account: budget.For("a"), Pace: new(burst.Pace)}
		for taken := 0; taken < 17<<20; taken += burst.MaxJoinedBytes {
			require.Equal(t, burst.MaxJoinedBytes, fill(b), "a client's window may hold this much unread")
		}
		b.Pace.Note(4 << 20)
		require.Equal(t, burst.MaxLargeBytes, fill(b))

		other := budget.For("b").Reserve(membudget.Streams)
		other.Set(16 << 20)
		require.Equal(t, burst.MaxJoinedBytes, fill(b), "memory is not spare")
		other.Release()

		for range 3 {
			time.Sleep(time.Second)
			b.Pace.Note(5 << 20)
			require.Equal(t, burst.MaxLargeBytes, fill(b), "it has become only a little slower")
		}
		time.Sleep(time.Second)
		fill(b)
		time.Sleep(time.Second)
		require.Equal(t, burst.MaxJoinedBytes, fill(b), "it is slow")

		b.Pace.Note(20 << 20)
		time.Sleep(2 * time.Second)
		require.Equal(t, burst.MaxJoinedBytes, fill(b), "it has paused")
		require.Zero(t, budget.Usage(membudget.Streams).Reserved)
	})
}
