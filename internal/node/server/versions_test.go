package server_test

import (
	"context"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/protocol"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestACommandSeesTheOffsetsOfDefaultInAView(t *testing.T) {
	r := startTopics(t, aliceAndBob)
	r.fill("default", "0")
	r.fill("orders", "a", "b")
	for positions, want := range map[bool]uint64{false: 1, true: 3} {
		watch := call(r.proxy().WatchCluster(r.ctx, &nodev1.WatchClusterRequest{Positions: positions})).ok(t)
		require.Equal(t, want, call(watch.Recv()).ok(t).Visible)
	}
}

// A proxy of protocol 6 sends 1 as the kind of both reads, and means the one that the method names.
func TestFetchKeyServesTheReadsOfItsOtherNames(t *testing.T) {
	r := startTopics(t, onlyOrders)
	require.NoError(t, r.real.CreateTopic(r.ctx, "orders", record.TopicConfig{Keys: record.KeysHistory}, 0))
	key := []byte("k")
	for _, value := range []string{"first", "second"} {
		call(r.root.Produce(r.ctx, &logv1.TopicProduceRequest{Topic: "orders", Record: &logv1.Record{Key: key, Value: []byte(value)}})).ok(t)
	}
	p := r.proxy()
	for kind, c := range map[nodev1.KeyRead]struct {
		req       proto.Message
		ownMethod func(context.Context, *nodev1.FetchKeyRequest, ...grpc.CallOption) (*nodev1.FetchKeyResponse, error)
	}{
		nodev1.KeyRead_KEY_READ_MANY:  {&logv1.GetManyKeysRequest{Topic: "orders", Keys: [][]byte{[]byte("absent"), key}}, p.FetchKeys},
		nodev1.KeyRead_KEY_READ_RANGE: {&logv1.ReadKeyRangeRequest{Topic: "orders", Key: key, NewestFirst: true, Limit: 1}, p.FetchKeyRange},
	} {
		req := call(proto.Marshal(c.req)).ok(t)
		want := call(c.ownMethod(r.ctx, &nodev1.FetchKeyRequest{Request: req, Read: 1})).ok(t).GetResponse()
		require.Contains(t, string(want), "second", kind)
		require.NotContains(t, string(want), "first", kind)
		require.Equal(t, want, call(p.FetchKey(r.ctx, &nodev1.FetchKeyRequest{Request: req, Read: kind})).ok(t).GetResponse(), kind)
	}
	require.IsType(t, apierr.Invalid{}, call(p.FetchKey(r.ctx, &nodev1.FetchKeyRequest{Read: 9})).refusal(t))
}

// An older program must get no record and no plan, since it could make an incomplete backup or copy of them.
func TestAnOlderProgramGetsOneError(t *testing.T) {
	r := startTopics(t, backupPolicy+"p, alice, *, consume\n")
	r.fill("default", "a")
	conn := r.dial(tlsconf.RoleAdmin, "keeper")
	node, mirror := nodev1.NewNodeClient(conn), nodev1.NewMirrorClient(conn)
	proxy := r.dial(tlsconf.RoleProxy, "p1")
	forAlice := metadata.AppendToOutgoingContext(r.ctx, record.MetadataPrincipal, "alice")
	proxied := nodev1.NewNodeClient(proxy)
	fetch := &nodev1.FetchRequest{Topic: "default", WithHoles: true, IsTooOld: true}

	describe := &nodev1.DescribeRequest{Patterns: []string{"*"}, Format: protocol.Oldest - 1}
	describePages, readPages := call(mirror.DescribePages(r.ctx)).ok(t), call(mirror.ReadPages(r.ctx)).ok(t)
	require.NoError(t, describePages.Send(describe))
	require.NoError(t, readPages.Send(&nodev1.ReadRequest{ClusterId: cluster, Patterns: []string{"*"}, Format: protocol.Oldest - 1}))

	refusals := map[string]error{
		"a plan":                  r.planWith(node, &nodev1.PlanBackupRequest{ExportVersion: protocol.Oldest - 1}).err,
		"a description in pages":  call(describePages.Recv()).err,
		"a mirror's read":         call(readPages.Recv()).err,
		"a read":                  call(proxied.FetchTopic(forAlice, fetch)).err,
		"a tail":                  call(call(proxied.FetchTopicStream(forAlice, fetch)).ok(t).Recv()).err,
		"offsets":                 call(proxied.TopicOffsets(forAlice, &nodev1.OffsetsRequest{Topic: "default", IsTooOld: true})).err,
		"a cursor's read":         call(logv1.NewTopicsClient(proxy).Consume(forAlice, &logv1.TopicConsumeRequest{Topic: "default", Cursor: "c", WithHoles: true})).err,
		"a search for letters":    call(r.root.GetErasure(r.ctx, &logv1.GetErasureRequest{Topic: "default"})).err,
		"an erasure's tombstone":  call(r.root.Erase(r.ctx, &logv1.EraseRequest{Topic: "default", DeleteKey: []byte("k")})).err,
		"the end of a search":     call(r.root.Erase(r.ctx, &logv1.EraseRequest{SearchedTopic: "default"})).err,
		"an append":               call(call(proxied.Append(forAlice)).ok(t).Recv()).err,
		"a stream that it passes": call(call(logv1.NewTopicsClient(proxy).ProduceBatchStream(forAlice)).ok(t).Recv()).err,
	}
	for _, method := range []string{
		"Node/EnableTopics", "Node/FetchCheckpoint", "Node/PlanBackup", "Mirror/Read",
		"Node/AppendKeys", "Node/Fetch", "Node/FetchStream", "Node/Offsets", "Node/FetchBackup", "Mirror/Describe",
	} {
		refusals[method] = conn.Invoke(r.ctx, "/node.v1."+method, &emptypb.Empty{}, &emptypb.Empty{})
	}
	// With any other code, a proxy would retry these.
	invalid := []string{"a read", "a tail", "offsets", "an append", "Node/AppendKeys", "Node/Fetch", "Node/FetchStream", "Node/Offsets"}
	for name, err := range refusals {
		want := codes.FailedPrecondition
		if slices.Contains(invalid, name) {
			want = codes.InvalidArgument
		}
		require.Equal(t, want, status.Code(err), name)
		require.ErrorContains(t, err, "is too old: protocol", name)
	}
}
