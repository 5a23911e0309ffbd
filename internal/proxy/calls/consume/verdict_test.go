package consume_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/proxy/protocols/forward"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// If a principal may no longer read, all its streams end, including streams that are behind and
// could still be given fetched records.
func TestRevokedTailsEnd(t *testing.T) {
	c := forwardtest.NewCluster(t, "a")
	c.Lead("a")
	const size = 100 << 10
	p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Consume.StallTimeout = longStallTimeout })
	var streams []stream
	for range 5 {
		streams = append(streams, tailFrom(t, p, forwardtest.Context(t, 60*time.Second), 0))
	}
	stalled := tailFrom(t, withSmallWindow(p), forwardtest.Context(t, 60*time.Second), 0)
	p.AwaitMetric(t, "tails_sharing", 6)
	c.FillBig(30, size)
	for _, s := range streams {
		forwardtest.ExpectBig(t, s, 0, 30, size)
	}
	require.Greater(t, p.Metric("tail_ring_bytes"), float64(29*size))
	a := c.Nodes["a"]
	a.Set(func() {
		a.OnFetch = func(*nodev1.FetchRequest) error { return status.Error(codes.PermissionDenied, "no longer") }
	})
	breakStreams(t, p, a)
	for _, s := range streams {
		_, err := s.Recv()
		require.Equal(t, codes.PermissionDenied, status.Code(err), "%v", err)
	}
	require.Zero(t, p.Metric("tail_ring_bytes"))
	for got := 0; ; got++ {
		_, err := stalled.Recv()
		if err != nil {
			require.Equal(t, codes.PermissionDenied, status.Code(err), "%v", err)
			break
		}
		require.Less(t, got, 29, "the stalled tail gets only the records that were already in transit")
	}
}

// A node may refuse a shared fetch because the offset lies beyond the end of its log. That error does not reach a tail
// whose session has seen a higher position: such a tail makes a fetch of its own. A tail that asks for an unreachable
// position does not affect other tails.
func TestVerdictsAreNotShared(t *testing.T) {
	var denied atomic.Bool
	for name, tc := range map[string]struct {
		first, second []string
		verdict       func(*nodev1.FetchRequest) error
		wantReason    apierr.Reason
	}{
		"a session that knows the offset": {
			second: []string{"logd-session", "s", "logd-position", forwardtest.ClusterID + ":10"},
			verdict: func(r *nodev1.FetchRequest) error {
				if r.MinPosition == 10 {
					return apierr.Behind{Visible: 5} // the node is deposed, so it cannot confirm where the log ends
				}
				return apierr.OutOfRange{Offset: r.Offset, Next: 5}
			},
			wantReason: apierr.ReasonOutOfRange,
		},
		"a forged position": {
			first: []string{"logd-session", "s", "logd-position", forwardtest.ClusterID + ":1000"},
			verdict: func(r *nodev1.FetchRequest) error {
				switch {
				case r.MinPosition == 1000:
					return apierr.PositionUnknown{Visible: 5}
				case !denied.Swap(true): // the shared fetch, which carries no position
					return apierr.OutOfRange{Offset: r.Offset, Next: 5}
				}
				return apierr.Behind{Visible: 5}
			},
			wantReason: apierr.ReasonPositionUnknown,
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := forwardtest.NewCluster(t, "a")
			c.Lead("a")
			c.Fill(5)
			p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Consume.StallTimeout = longStallTimeout })
			a := c.Nodes["a"]
			// The buffer takes all fetches.
			asked, response := make(chan struct{}, 100), make(chan struct{})
			a.Set(func() {
				a.OnFetch = func(r *nodev1.FetchRequest) error {
					asked <- struct{}{}
					<-response
					return tc.verdict(r)
				}
			})
			x := tailFrom(t, p, forwardtest.Context(t, 20*time.Second, tc.first...), 10)
			<-asked
			y := tailFrom(t, p, forwardtest.Context(t, 20*time.Second, tc.second...), 10)
			p.AwaitMetric(t, "tails_sharing", 2)
			close(response)
			_, err := x.Recv()
			forwardtest.RequireReason(t, tc.wantReason, err)
			<-asked // y makes a fetch of its own, which succeeds once the node has the records
			c.Fill(10)
			a.Set(func() { a.OnFetch = nil })
			forwardtest.Expect(t, y, 10, 5)
		})
	}
}

// The response to a fetch from before a stream began does not decide where the log ends for that stream. Its
// client may have heard of more records since.
func TestVerdictsAreNoOlderThanTheStream(t *testing.T) {
	c := forwardtest.NewCluster(t, "a")
	c.Lead("a")
	c.Fill(5)
	p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Consume.StallTimeout = longStallTimeout })
	a := c.Nodes["a"]
	asked, response := make(chan struct{}, 1), make(chan struct{}) // x's fetch
	a.Set(func() {
		a.OnFetch = func(r *nodev1.FetchRequest) error {
			asked <- struct{}{}
			<-response
			return apierr.OutOfRange{Offset: r.Offset, Next: 5}
		}
	})
	x := tailFrom(t, p, forwardtest.Context(t, 20*time.Second), 10)
	<-asked
	c.Fill(10) // 5 to 14, acknowledged through another proxy
	a.Set(func() { a.OnFetch = nil })
	y := tailFrom(t, p, forwardtest.Context(t, 20*time.Second), 10)
	p.AwaitMetric(t, "tails_sharing", 2)
	close(response)
	_, err := x.Recv()
	forwardtest.RequireReason(t, apierr.ReasonOutOfRange, err)
	forwardtest.Expect(t, y, 10, 5)
}
