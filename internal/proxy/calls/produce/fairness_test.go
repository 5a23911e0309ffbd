package produce_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// useSyncingLeader makes a syncingLeader the leader that the proxies of c know.
func useSyncingLeader(t testing.TB, c *forwardtest.Cluster) {
	s := grpc.NewServer(grpc.WaitForHandlers(true))
	nodev1.RegisterNodeServer(s, &syncingLeader{})
	conn := testutil.ServeInMemory(t, s)
	c.Holder.Publish(route.New(route.Spec{ClusterID: forwardtest.ClusterID, Term: 1, Leader: forwardtest.BareNode{ClientConn: conn}}))
}

// While other clients send all they can, the p99 latency of a client that produces single records is at most three
// times its p99 without them. The test checks only the order of sending: in virtual time no goroutine waits for a CPU.
// The p99 is roughly the time of two syncs, the one in flight and the one with the client's record. Each of them
// includes 64 KiB of the flood. (../DESIGN.md X17)
func TestAFloodDoesNotStarveALightClient(t *testing.T) {
	suite.Join(t, "heavy")
	for name, flood := range map[string]floodFunc{
		"calls":                    floodCalls(32, 8000),
		"calls with request ids":   floodCalls(64, 1000, "logd-request-id"),
		"a stream":                 floodStreams(1, 1000),
		"four streams":             floodStreams(4, 1000),
		"streams of large records": floodStreams(4, 60000),
		"many streams":             floodStreams(16, 8000),
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				c := forwardtest.NewCluster(t, "a")
				useSyncingLeader(t, c)
				p := forwardtest.NewProxy(t, c, nil)
				light := p.NewClient()
				var alone, beside timings
				var got atomic.Int64
				pause := 10 * time.Millisecond
				alone.measure(t, light, 50, pause, &got)
				ctx, cancel := context.WithCancel(context.Background())
				var wg sync.WaitGroup
				flood(ctx, t, p.NewClient(), &got, &wg)
				time.Sleep(100 * time.Millisecond)
				new(timings).measure(t, light, 1, pause, &got) // not counted: the first record still waits for full batches
				beside.measure(t, light, 50, pause, &got)
				cancel()
				wg.Wait()
				t.Logf("p50 %v ms, p99 %v ms alone, %v ms beside", beside.percentile(50), alone.percentile(99), beside.percentile(99))
				require.Less(t, beside.percentile(99), 3*alone.percentile(99))
			})
		})
	}
}
