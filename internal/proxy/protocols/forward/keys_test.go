package forward_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/proxy/protocols/forward"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// indexingLeader refuses a number of attempts, as if it were indexing. Then only the key "taken" conflicts, and reads find nothing.
type indexingLeader struct {
	nodev1.UnimplementedNodeServer
	refusals    atomic.Int64
	minPosition atomic.Uint64 // of the last read
}

func (l *indexingLeader) Append(s grpc.BidiStreamingServer[nodev1.AppendRequest, nodev1.AppendResponse]) error {
	if err := s.SendHeader(nil); err != nil {
		return err
	}
	for {
		r, err := s.Recv()
		if err != nil {
			return err
		}
		resp := &nodev1.AppendResponse{FirstSequence: r.FirstSequence, Count: r.Count, Position: 10}
		switch p := (record.Part{Records: r.Parts[0].Records}); {
		case len(r.Parts[0].RequestKey) == 0, len(p.FirstKey()) == 0, r.Parts[0].Condition == nil:
			err = apierr.Invalid{Why: "the attempt is incomplete"}
		case l.refusals.Add(-1) >= 0:
			err = apierr.NotSent{Why: "indexing"}
		case string(p.FirstKey()) == "taken":
			resp.Position, err = 20, apierr.KeyConflict{Key: "taken"}
		}
		refusal, _ := proto.Marshal(status.Convert(err).Proto())
		resp.Parts = []*nodev1.PartResult{{Offset: 5, TopicId: 2, Error: refusal}}
		_ = s.Send(resp) // Recv has the error
	}
}

func (l *indexingLeader) FetchKey(_ context.Context, r *nodev1.FetchKeyRequest) (*nodev1.FetchKeyResponse, error) {
	l.minPosition.Store(r.MinPosition)
	if l.refusals.Add(-1) >= 0 {
		return nil, apierr.NotRead{Why: "indexing"}
	}
	return &nodev1.FetchKeyResponse{Position: 30}, nil
}

func (l *indexingLeader) FetchKeyRange(ctx context.Context, r *nodev1.FetchKeyRequest) (*nodev1.FetchKeyResponse, error) {
	return l.FetchKey(ctx, r)
}

func TestKeysAwaitTheIndexAndAdvanceTheSession(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		leader, node, pipe := new(indexingLeader), grpc.NewServer(), bufconn.Listen(1<<16)
		nodev1.RegisterNodeServer(node, leader)
		testutil.Serve(t, node, pipe)
		conn, err := grpc.NewClient("passthrough:///a", grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return pipe.DialContext(ctx) }))
		require.NoError(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		var tables route.Holder
		tables.Publish(route.New(route.Spec{ClusterID: forwardtest.ClusterID, Term: 1, Leader: forwardtest.BareNode{ClientConn: conn}}))
		keys := logv1.NewKeysClient(forwardtest.NewProxy(t, forwardtest.NewCluster(t), func(c *forward.Config) { c.Relay.Tables = &tables }).Conn)
		create := func(key string, refusals int64) (*logv1.AppendKeysResponse, error) {
			leader.refusals.Store(refusals)
			return keys.Append(metadata.AppendToOutgoingContext(t.Context(), record.MetadataRequestID, key), &logv1.AppendKeysRequest{Parts: []*logv1.KeyRecords{{
				Topic: "t", Key: []byte(key), Records: []*logv1.Record{{}, {}}, Condition: &logv1.KeyCondition{Expected: &logv1.KeyCondition_Exists{}},
			}}})
		}
		get := func(refusals int64) error {
			leader.refusals.Store(refusals)
			_, err := keys.Get(t.Context(), &logv1.GetKeyRequest{Topic: "t", Key: []byte("k")})
			return err
		}

		resp, err := create("k", 5)
		require.NoError(t, err)
		require.Equal(t, [][]uint64{{6}, {2}}, [][]uint64{resp.Offsets, resp.TopicIds})
		_, err = create("k", 50)
		require.ErrorContains(t, err, "not sent; indexing")

		_, err = create("taken", 0)
		forwardtest.RequireReason(t, apierr.ReasonConflict, err)
		forwardtest.RequireReason(t, apierr.ReasonKeyNotFound, get(5))
		require.EqualValues(t, 20, leader.minPosition.Load(), "a read sees the cause of a conflict")
		require.ErrorContains(t, get(50), "not read; indexing")
		require.EqualValues(t, 30, leader.minPosition.Load(), "a deleted key does not come back")

		leader.refusals.Store(1)
		_, err = keys.ReadRange(t.Context(), &logv1.ReadKeyRangeRequest{Topic: "t", Key: []byte("k"), Strict: true})
		require.ErrorContains(t, err, "not read; indexing", "a strict read does not wait")
	})
}
