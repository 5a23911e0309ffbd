package consume

import (
	"context"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

const echoTime = 100 * time.Microsecond

// echoNode responds to a read with its cluster, principal and request, unless the request names a fault.
type echoNode struct {
	nodev1.UnimplementedNodeServer
	route.Upstream
	conn          *grpc.ClientConn
	groups, stuck atomic.Int64
}

func (*echoNode) ID() string                       { return "a" }
func (n *echoNode) Conn() grpc.ClientConnInterface { return n.conn }

func echoOf(ctx context.Context, req *nodev1.FetchKeyRequest) *nodev1.FetchKeyResponse {
	md, _ := metadata.FromIncomingContext(ctx)
	text := md[record.MetadataCluster][0] + " " + md[record.MetadataPrincipal][0] + " " + string(req.Request)
	return &nodev1.FetchKeyResponse{Response: []byte(text)}
}

func (n *echoNode) FetchKey(ctx context.Context, req *nodev1.FetchKeyRequest) (*nodev1.FetchKeyResponse, error) {
	if string(req.Request) == "slow" {
		<-ctx.Done()
	}
	return echoOf(ctx, req), wait.Sleep(ctx, echoTime)
}

func (n *echoNode) GatherKeys(req *nodev1.GatherKeysRequest, s grpc.ServerStreamingServer[nodev1.GatherKeysResponse]) error {
	n.groups.Add(1)
	time.Sleep(echoTime)
	resp := new(nodev1.GatherKeysResponse)
	isSlow := false
	for i, read := range req.Reads {
		result := &nodev1.GatheredResult{Index: uint32(i)}
		switch string(read.Fetch.Request) {
		case "slow":
			isSlow = true
			continue
		case "forgotten":
			continue
		case "empty":
		case "repeated":
			result.Index = 0
		case "stray":
			result.Index = maxGathered
		case "large":
			result.TooLarge = read.MaxBytes == relay.SmallResponseBytes
		case "behind":
			result.Error, _ = proto.Marshal(status.Convert(apierr.Behind{Visible: uint64(read.TimeoutMs)}).Proto())
		default:
			result.Fetched = echoOf(s.Context(), read.Fetch)
		}
		resp.Results = append(resp.Results, result)
	}
	err := s.Send(resp)
	if isSlow {
		n.stuck.Add(1)
		defer n.stuck.Add(-1)
		<-s.Context().Done()
	}
	return err
}

type gatherRig struct {
	t        *testing.T
	node     *echoNode
	gatherer *keyGatherer
}

// testRead has an outcome once its Wait returns.
type testRead struct {
	sync.WaitGroup
	text string
	err  error
	took time.Duration
}

func withGatherer(t *testing.T, test func(*testing.T, gatherRig)) {
	testutil.Bubble(t, func(t *testing.T) {
		node, server, pipe := new(echoNode), grpc.NewServer(), bufconn.Listen(1<<16)
		nodev1.RegisterNodeServer(server, node)
		testutil.Serve(t, server, pipe)
		var err error
		node.conn, err = grpc.NewClient("passthrough:///a", grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return pipe.DialContext(ctx) }))
		require.NoError(t, err)
		defer node.conn.Close()
		tables := new(route.Holder)
		tables.Publish(route.New(route.Spec{ClusterID: "c"}))
		shared, err := relay.New(relay.Config{Tables: tables})
		require.NoError(t, err)
		defer shared.Close()
		r := gatherRig{t, node, newKeyGatherer(shared)}
		test(t, r)
		time.Sleep(2 * time.Hour)
		r.gatherer.mu.Lock()
		defer r.gatherer.mu.Unlock()
		require.Empty(t, r.gatherer.next, "idle lanes take no memory")
	})
}

func (r gatherRig) read(principal, request string, timeout time.Duration) *testRead {
	read := new(testRead)
	read.Go(func() {
		ctx, cancel := context.WithTimeout(r.gatherer.relay.ForCluster(relay.ForPrincipal(r.t.Context(), principal)), timeout)
		defer cancel()
		began := time.Now()
		got, err := r.gatherer.fetch(ctx, r.node, principal, &nodev1.FetchKeyRequest{Request: []byte(request)}, relay.SmallOnly)
		read.text, read.err, read.took = string(got.GetResponse()), err, time.Since(began)
	})
	synctest.Wait()
	return read
}

// crowd makes ann's next reads wait for a slow one.
func (r gatherRig) crowd() {
	for range fewReads + 1 {
		r.read("ann", "slow", time.Hour)
	}
}

func (r gatherRig) requireEcho(read *testRead, text string, within time.Duration) {
	r.t.Helper()
	read.Wait()
	require.NoError(r.t, read.err)
	require.Equal(r.t, "c "+text, read.text)
	require.LessOrEqual(r.t, read.took, within)
}

func TestALoneReadByKeyDoesNotWait(t *testing.T) {
	withGatherer(t, func(t *testing.T, r gatherRig) {
		r.read("ann", "slow", time.Hour)
		r.requireEcho(r.read("ann", "k", time.Second), "ann k", echoTime)
		r.crowd()
		r.requireEcho(r.read("bob", "k", time.Second), "bob k", echoTime)
		long := strings.Repeat("k", maxGatheredRequest+1)
		r.requireEcho(r.read("ann", long, time.Second), "ann "+long, echoTime)
		require.Zero(t, r.node.groups.Load())
	})
}

func TestReadsByKeyShareCallsOfTheirPrincipal(t *testing.T) {
	withGatherer(t, func(t *testing.T, r gatherRig) {
		reads := make(map[string]*testRead)
		for i := range 100 {
			for _, principal := range []string{"ann", "bob"} {
				reads[principal+" "+strconv.Itoa(i)] = r.read(principal, strconv.Itoa(i), time.Second)
			}
		}
		for text, read := range reads {
			r.requireEcho(read, text, 2*echoTime)
		}
		require.EqualValues(t, 4, r.node.groups.Load())
	})
}

func TestGatheredReadsEndOnTheirOwn(t *testing.T) {
	withGatherer(t, func(t *testing.T, r gatherRig) {
		r.crowd()
		hasty := r.read("ann", "k", time.Microsecond)
		slow := r.read("ann", "slow", time.Second)
		behind := r.read("ann", "behind", 3*time.Second)
		large := r.read("ann", "large", time.Second)
		r.requireEcho(r.read("ann", "k", time.Second), "ann k", maxGatherWait+echoTime)
		r.requireEcho(r.read("ann", "later", time.Second), "ann later", echoTime)
		require.EqualValues(t, 1, r.node.stuck.Load())

		for read, timeout := range map[*testRead]time.Duration{hasty: time.Microsecond, slow: time.Second} {
			read.Wait()
			require.Equal(t, codes.DeadlineExceeded, status.Code(read.err))
			require.Equal(t, timeout, read.took)
		}
		synctest.Wait()
		require.EqualValues(t, 3000, nodePositionOf(behind.err), "the node has got the read's timeout")
		require.True(t, relay.IsTooLarge(large.err))
		require.Zero(t, r.node.stuck.Load(), "the call ends with its last read")
	})
}

func TestAnInvalidResultIsNoAbsentKey(t *testing.T) {
	for _, fault := range []string{"forgotten", "empty", "repeated", "stray"} {
		withGatherer(t, func(t *testing.T, r gatherRig) {
			r.crowd()
			good := r.read("ann", "k", time.Second)
			bad := r.read("ann", fault, time.Second)
			r.requireEcho(good, "ann k", maxGatherWait+echoTime)
			bad.Wait()
			require.ErrorIs(t, bad.err, errNoResult, fault)
		})
	}
}
