package server_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/base/limits/throttle"
	"github.com/logd-io/logd/internal/node/server"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// A refused call leaks no memory, however distant its deadline is.
func TestRefusedCallsLeakNoMemory(t *testing.T) {
	const calls = 500
	produce := func(ctx context.Context, cc *grpc.ClientConn) error {
		_, err := logv1.NewLogClient(cc).Produce(ctx, &logv1.ProduceRequest{})
		return err
	}
	for name, tc := range map[string]struct {
		code codes.Code
		rate int
		call func(context.Context, *grpc.ClientConn) error
	}{
		"not the leader": {codes.FailedPrecondition, 0, produce},
		"rate exceeded":  {codes.ResourceExhausted, 1, produce},
		"wrong role": {codes.PermissionDenied, 0, func(ctx context.Context, cc *grpc.ClientConn) error {
			_, err := nodev1.NewNodeClient(cc).Stats(ctx, &nodev1.StatsRequest{})
			return err
		}},
		"outside the log": {codes.OutOfRange, 0, func(ctx context.Context, cc *grpc.ClientConn) error {
			s, err := logv1.NewLogClient(cc).ConsumeStream(ctx, &logv1.ConsumeRequest{Offset: 9})
			if err == nil {
				_, err = s.Recv()
			}
			return err
		}},
	} {
		t.Run(name, func(t *testing.T) {
			r := start(t, func(c *server.Config) { c.Rates = throttle.Rates{Requests: tc.rate} })
			r.refuseWith(func(replica.Batch) error { return &replica.NotLeaderError{} })
			cc := r.dial(tlsconf.RoleClient, "app")
			refused := 0
			refuse := func(n int) {
				for range n {
					ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
					if status.Code(tc.call(ctx, cc)) == tc.code {
						refused++
					}
					cancel()
				}
			}
			refuse(calls / 10) // warm up, so that pools and maps grow before the count
			before := testutil.HeapObjects()
			refuse(calls)
			require.Greater(t, refused, calls, "nearly all calls are refused; a rate limit admits a few")
			testutil.Eventually(t, testTimeout, func() error {
				if left := testutil.HeapObjects() - before; left > calls/2 {
					return fmt.Errorf("%d calls left %d objects", calls, left)
				}
				return nil
			})
		})
	}
}
