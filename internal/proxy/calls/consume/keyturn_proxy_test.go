package consume_test

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/proxy/calls/hedge"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// keyFollower is a follower that finds no key, after a millisecond.
type keyFollower struct {
	nodev1.UnimplementedNodeServer
	route.Upstream
	conn     *grpc.ClientConn
	isFrozen atomic.Bool
	reads    atomic.Int64
}

func newKeyFollower(t *testing.T, node route.Upstream) *keyFollower {
	f, server, pipe := &keyFollower{Upstream: node}, grpc.NewServer(), bufconn.Listen(1<<16)
	nodev1.RegisterNodeServer(server, f)
	testutil.Serve(t, server, pipe)
	var err error
	f.conn, err = grpc.NewClient("passthrough:///"+node.ID(), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return pipe.DialContext(ctx) }))
	require.NoError(t, err)
	t.Cleanup(func() { _ = f.conn.Close() })
	return f
}

func (f *keyFollower) Conn() grpc.ClientConnInterface { return f.conn }

func (f *keyFollower) FetchKey(ctx context.Context, _ *nodev1.FetchKeyRequest) (*nodev1.FetchKeyResponse, error) {
	f.reads.Add(1)
	if f.isFrozen.Load() {
		<-ctx.Done()
	}
	return new(nodev1.FetchKeyResponse), wait.Sleep(ctx, time.Millisecond)
}

func (f *keyFollower) GatherKeys(req *nodev1.GatherKeysRequest, s grpc.ServerStreamingServer[nodev1.GatherKeysResponse]) error {
	f.reads.Add(int64(len(req.Reads) - 1)) // FetchKey counts one
	fetched, err := f.FetchKey(s.Context(), nil)
	if err != nil {
		return err
	}
	resp := new(nodev1.GatherKeysResponse)
	for i := range req.Reads {
		resp.Results = append(resp.Results, &nodev1.GatheredResult{Index: uint32(i), Fetched: fetched})
	}
	return s.Send(resp)
}

func TestConcurrentReadsByKeyGoToOneFollowerAtATime(t *testing.T) {
	withHedges(t, "and hedges hide it if it freezes", func(t *testing.T, r *hedgeRig) {
		const reads, rounds = 20, 40
		b, c := newKeyFollower(t, r.b), newKeyFollower(t, r.c)
		spec := r.cluster.Holder.Load().Spec
		spec.Followers = []route.Upstream{b, c}
		r.cluster.Holder.Publish(route.New(spec))
		round := func() (took time.Duration) {
			defer time.Sleep(time.Second)
			began := time.Now()
			var all sync.WaitGroup
			for range reads {
				all.Go(func() {
					_, err := logv1.NewKeysClient(r.Conn).Get(t.Context(), &logv1.GetKeyRequest{Topic: "t", Key: []byte("k")})
					assert.Equal(t, apierr.ReasonKeyNotFound, apierr.ReasonOf(err), "%v", err)
				})
				synctest.Wait()
			}
			all.Wait()
			return time.Since(began)
		}

		sharesOfB := make(map[int64]bool)
		for range rounds {
			round()
			sharesOfB[b.reads.Swap(0)] = true
		}
		require.Equal(t, map[int64]bool{2: true, reads - 2: true}, sharesOfB, "only the first four reads alternate")

		b.isFrozen.Store(true)
		for range rounds {
			require.LessOrEqual(t, round(), hedge.MinDelay+2*time.Millisecond)
		}
		require.Contains(t, r.speed.outrun, "b")
		require.NotContains(t, r.speed.outrun, "c")
	})
}
