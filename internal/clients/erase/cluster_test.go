package erase

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// erasingConn reports an erasure as done from a certain time on.
type erasingConn struct {
	grpc.ClientConnInterface
	doneAt time.Time
}

func (c erasingConn) Invoke(_ context.Context, _ string, _, resp any, _ ...grpc.CallOption) error {
	resp.(*logv1.GetErasureResponse).Done = !time.Now().Before(c.doneAt)
	return nil
}

func TestWaitOutlastsTheRecordsThatProxiesShare(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		conn := erasingConn{doneAt: time.Now().Add(pollInterval)}
		c := Cluster{Conn: conn, Timeout: time.Minute}
		pending, err := c.Wait(t.Context(), 1)
		require.NoError(t, err)
		require.Empty(t, pending)
		require.GreaterOrEqual(t, time.Since(conn.doneAt), time.Second)
	})
}
