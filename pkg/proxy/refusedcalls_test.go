package proxy_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/base/limits/throttle/throttletest"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// refusals has one call of each kind that the proxy refuses once it has reached MaxCalls.
var refusals = map[string]func(context.Context, *grpc.ClientConn) error{
	"unary": func(ctx context.Context, cc *grpc.ClientConn) error {
		_, err := logv1.NewLogClient(cc).Produce(ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte("x")}})
		return err
	},
	"stream": func(ctx context.Context, cc *grpc.ClientConn) error {
		s, err := logv1.NewLogClient(cc).ProduceStream(ctx)
		if err == nil {
			_, err = s.Recv()
		}
		return err
	},
	"passed through": echo,
}

// startAtCallLimit returns a proxy that has reached its limit of open calls, and a connection to it.
func startAtCallLimit(t testing.TB) (*runningProxy, *grpc.ClientConn) {
	t.Helper()
	_, r := startWithLimits(t, func(l *config.ProxyLimits) { l.MaxCalls = 1 })
	cc := testutil.Dial(t, r.Addr(), nil)
	openStream(t, cc)
	return r, cc
}

// A refused call leaks no memory, however distant its deadline is.
func TestRefusedCallsLeakNoMemory(t *testing.T) {
	const calls = 1000
	for name, call := range refusals {
		t.Run(name, func(t *testing.T) {
			r, cc := startAtCallLimit(t)
			refuse := func(n int) {
				for range n {
					ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
					throttletest.RequireOverloaded(t, call(ctx, cc))
					cancel()
				}
			}
			refuse(calls / 10) // warm up, so that pools and maps have grown
			before := testutil.HeapObjects()
			refuse(calls)
			testutil.Eventually(t, bound, func() error { // the last of them may still be ending
				if left := testutil.HeapObjects() - before; left > calls/2 {
					return fmt.Errorf("%d calls left %d objects", calls, left)
				}
				return nil
			})
			require.EqualValues(t, calls+calls/10, r.gauge(t, `logproxy_calls_refused_total{limit="all"}`))
		})
	}
}

// BenchmarkRefusedCall measures what a refusal costs client and proxy together.
func BenchmarkRefusedCall(b *testing.B) {
	for name, call := range refusals {
		b.Run(name, func(b *testing.B) {
			_, cc := startAtCallLimit(b)
			b.ReportAllocs()
			b.ResetTimer()
			reportCPU := testutil.ReportCPU(b)
			for range b.N {
				if call(b.Context(), cc) == nil {
					b.Fatal("a call was accepted")
				}
			}
			reportCPU()
		})
	}
}
