package loadgen

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memlog"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// A record's duration counts from when it was due, not from when a sender was free.
func TestASlowResponseDoesNotMoveARecordsDueTime(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		schedule := &sendSchedule{records: 3, rate: 10, start: time.Now()}
		began := time.Now()
		for i := range 2 {
			due, ok := schedule.next(t.Context())
			require.True(t, ok)
			require.Equal(t, time.Duration(i)*100*time.Millisecond, due.Sub(began))
			require.Equal(t, due, time.Now(), "next blocks until the record is due")
		}
		time.Sleep(time.Second) // a slow response
		due, ok := schedule.next(t.Context())
		require.True(t, ok)
		require.Equal(t, 200*time.Millisecond, due.Sub(began), "the record was due 900 ms ago")
		_, ok = schedule.next(t.Context())
		require.False(t, ok, "the limit is three records")
	})
}

// With a window of one record, the durations do not overlap, so their sum fits into the run.
func TestAStreamWithoutARateDoesNotCountTheWaitForTheWindow(t *testing.T) {
	const records = 500
	lis, srv := testutil.Listen(t), grpc.NewServer()
	logv1.RegisterLogServer(srv, memlog.Of())
	testutil.Serve(t, srv, lis)
	c, err := client.Dial(lis.Addr().String(), nil)
	require.NoError(t, err)
	defer c.Close()
	m := &Bench{stats: newStats()}
	m.sendStream(t.Context(), c.Log(), &logv1.Record{}, &sendSchedule{records: records}, 1)
	took := time.Since(m.start)
	require.NoError(t, m.firstErr)
	require.EqualValues(t, records, m.records)
	require.Less(t, m.latencies.Mean()*records, 1.1*float64(took.Microseconds())) // the histogram rounds
}
