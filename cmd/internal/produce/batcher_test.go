package produce

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recordjson"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

func TestBatchesKeepTheOrderAndTheLimits(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var values []string
	for i := range 200 {
		values = append(values, fmt.Sprint(i, strings.Repeat("x", random.IntN(1_000_000)>>random.IntN(20))))
	}
	for window, maxCalls := range map[int]int{1: 200, 5: 60, 1 << 30: 30} {
		testutil.Bubble(t, func(t *testing.T) {
			next, calls := 0, 0
			b := NewBatcher(t.Context(), window, func(_ context.Context, batch []recordjson.Line) (client.Acked, error) {
				time.Sleep(time.Millisecond)
				first, size := next, 0
				for _, r := range batch {
					assert.True(t, values[next] == string(r.Record.GetValue()), next)
					next, size = next+1, size+proto.Size(r.Record)+record.Overhead
				}
				assert.LessOrEqual(t, size, record.MaxProduceBatch)
				assert.LessOrEqual(t, len(batch), window)
				calls++
				n := uint64(len(batch))
				return client.Acked{Sent: n, Acked: n, First: uint64(7 + first), Last: uint64(6 + next)}, nil
			})
			require.NoError(t, Stream(t.Context(), &Streamer{current: b}, Parser{}.Values(values), time.Second))
			require.Equal(t, client.Acked{Sent: 200, Acked: 200, First: 7, Last: 206}, b.Progress())
			require.LessOrEqual(t, calls, maxCalls)
		})
	}
}

func TestNoBatchFollowsAFailedOne(t *testing.T) {
	b := NewBatcher(t.Context(), 1, func(_ context.Context, batch []recordjson.Line) (client.Acked, error) {
		if string(batch[0].Record.GetValue()) == "b" {
			return client.Acked{Sent: 1}, io.ErrClosedPipe
		}
		return client.Acked{Sent: 1, Acked: 1}, nil
	})
	require.ErrorContains(t, Stream(t.Context(), &Streamer{current: b}, Parser{}.Values([]string{"a", "b", "c", "d"}), time.Second), "argument 2 was not acknowledged")
	require.Equal(t, client.Acked{Sent: 2, Acked: 1}, b.Progress())
}

func TestALoneRecordIsSentAtOnceAndCloseCanAbandonIt(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		isSent := false
		b := NewBatcher(t.Context(), 10, func(ctx context.Context, _ []recordjson.Line) (client.Acked, error) {
			isSent = true
			<-ctx.Done()
			return client.Acked{Sent: 1}, ctx.Err()
		})
		require.NoError(t, b.Send(t.Context(), recordjson.Line{Record: new(logv1.Record)}))
		synctest.Wait()
		require.True(t, isSent)
		require.Error(t, b.Close(testutil.Context(t, time.Second)))
		require.Equal(t, client.Acked{Sent: 1}, b.Progress())
	})
}
