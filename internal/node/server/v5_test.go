package server_test

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/protocol"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestAProxyOfProtocol5IsServed(t *testing.T) {
	r := startTopics(t, aliceAndBob)
	p := r.proxy()
	view := call(call(p.WatchCluster(r.ctx, &nodev1.WatchClusterRequest{Positions: true})).ok(t).Recv()).ok(t)
	require.True(t, view.Topics)
	require.EqualValues(t, protocol.Current, view.Protocol)
	require.EqualValues(t, protocol.Current, call(p.Stats(r.ctx, &nodev1.StatsRequest{})).ok(t).Format)

	r.fill("orders", "a", "b", "c")
	appends := call(p.AppendKeys(r.ctx)).ok(t)
	require.NotEmpty(t, call(appends.Header()).ok(t).Get(record.MetadataLargeBatches))
	require.Equal(t, []any{0}, outcomes(t, sendParts(t, appends, 0, partOf("default", "0")).ok(t)))

	for _, topic := range []string{"", "orders"} { // these methods have the permission for "default" only
		req := &nodev1.FetchRequest{Topic: topic, MinPosition: 4, WithHoles: true}
		for _, resp := range []*nodev1.FetchResponse{call(p.Fetch(r.ctx, req)).ok(t), call(call(p.FetchStream(r.ctx, req)).ok(t).Recv()).ok(t)} {
			require.Equal(t, []string{"0"}, values(t, resp.Batches[0]))
			require.Equal(t, []uint64{3, 4}, []uint64{resp.Batches[0].GetPosition(), resp.Visible})
		}
		o := call(p.Offsets(r.ctx, &nodev1.OffsetsRequest{Topic: topic, Positions: true})).ok(t)
		require.Equal(t, []uint64{1, 4}, []uint64{o.GetNext(), o.Visible})
	}
}

func TestABackupAndAMirrorOfProtocol5AreServed(t *testing.T) {
	r := startTopics(t, backupPolicy)
	require.NoError(t, r.real.CreateTopic(r.ctx, "orders", record.TopicConfig{RetainSize: 1 << 30}, 0))
	r.fill("orders", "a")

	plan := r.planWith(r.backupClient(), &nodev1.PlanBackupRequest{Topic: "orders", ExportVersion: protocol.Oldest}).ok(t)
	require.EqualValues(t, 1<<30, plan.Topics[0].RetainBytes)
	plan.Topics[0].Settings = nil
	stream := call(r.backupClient().FetchBackup(r.ctx, &nodev1.FetchBackupRequest{Plan: plan})).ok(t)
	require.Len(t, call(stream.Recv()).ok(t).Batches, 1)
	require.ErrorIs(t, call(stream.Recv()).err, io.EOF)

	mirror := nodev1.NewMirrorClient(r.dial(tlsconf.RoleAdmin, "keeper"))
	d := call(mirror.Describe(r.ctx, &nodev1.DescribeRequest{Patterns: []string{"orders"}, Format: protocol.Oldest})).ok(t)
	require.EqualValues(t, 1<<30, d.Topics[0].RetainBytes)
}

func TestProtocol5GetsNoTopicWhoseNullValuesItWouldDelete(t *testing.T) {
	r := startTopics(t, backupPolicy)
	binding := entry.Binding{Name: "users", SourceID: 2, Config: record.TopicConfig{Keys: record.KeysNewest}, Tombstones: entry.SourceTombstones{KeptNullsEnd: 2}}
	for _, change := range []entry.MirrorChange{{Op: entry.Follow, Patterns: entry.Patterns{"users"}}, {Op: entry.Bind, Bindings: []entry.Binding{binding}}} {
		change.Peer = mirrorPeer
		require.Equal(t, machine.Accepted, call(r.real.ChangeMirror(r.ctx, change)).ok(t))
	}
	mirror := nodev1.NewMirrorClient(r.dial(tlsconf.RoleAdmin, "keeper"))
	describe := func(format uint32) callResult[*nodev1.Description] {
		return call(mirror.Describe(r.ctx, &nodev1.DescribeRequest{Patterns: []string{"users"}, Format: format}))
	}
	require.True(t, r.planBackup("users").ok(t).Topics[0].KeepsNulls)
	users := describe(protocol.Current).ok(t).Topics[0]
	require.EqualValues(t, 2, users.Compaction.KeptNullsEnd)

	read := call(mirror.ReadPages(r.ctx)).ok(t)
	require.NoError(t, read.Send(&nodev1.ReadRequest{ClusterId: cluster, Patterns: []string{"users"}, Offsets: map[uint64]uint64{users.Id: 0}, Format: protocol.Oldest}))
	plan := r.planWith(r.backupClient(), &nodev1.PlanBackupRequest{ExportVersion: protocol.Oldest})
	for _, err := range []error{plan.err, describe(protocol.Oldest).err, call(read.Recv()).err} {
		require.ErrorContains(t, err, `topic "users" has null values from before format 5`)
	}
}

func TestACommandSeesTheOffsetsOfDefaultInAView(t *testing.T) {
	r := startTopics(t, aliceAndBob)
	r.fill("default", "0")
	r.fill("orders", "a", "b")
	for positions, want := range map[bool]uint64{false: 1, true: 3} {
		watch := call(r.proxy().WatchCluster(r.ctx, &nodev1.WatchClusterRequest{Positions: positions})).ok(t)
		require.Equal(t, want, call(watch.Recv()).ok(t).Visible)
	}
}

// An older program must get no record and no plan, since it could make an incomplete backup or copy of them.
func TestAnOlderProgramGetsOneError(t *testing.T) {
	r := startTopics(t, backupPolicy+"p, alice, *, consume\n")
	r.fill("default", "a")
	conn := r.dial(tlsconf.RoleAdmin, "keeper")
	node, mirror := nodev1.NewNodeClient(conn), nodev1.NewMirrorClient(conn)
	proxy := r.dial(tlsconf.RoleProxy, "p1")
	forAlice := metadata.AppendToOutgoingContext(r.ctx, record.MetadataPrincipal, "alice")

	describe := &nodev1.DescribeRequest{Patterns: []string{"*"}, Format: protocol.Oldest - 1}
	describePages, readPages := call(mirror.DescribePages(r.ctx)).ok(t), call(mirror.ReadPages(r.ctx)).ok(t)
	require.NoError(t, describePages.Send(describe))
	require.NoError(t, readPages.Send(&nodev1.ReadRequest{ClusterId: cluster, Patterns: []string{"*"}, WithJobs: true, Format: protocol.Oldest - 1}))

	refusals := map[string]error{
		"a plan":                  r.planWith(node, &nodev1.PlanBackupRequest{ExportVersion: protocol.Oldest - 1}).err,
		"a description":           call(mirror.Describe(r.ctx, describe)).err,
		"a description in pages":  call(describePages.Recv()).err,
		"a mirror's read":         call(readPages.Recv()).err,
		"a read without holes":    call(node.FetchTopic(r.ctx, &nodev1.FetchRequest{Topic: "default"})).err,
		"a backup without topics": call(call(node.FetchStream(r.ctx, &nodev1.FetchRequest{})).ok(t).Recv()).err,
		"offsets":                 call(node.Offsets(r.ctx, &nodev1.OffsetsRequest{})).err,
		"an append":               call(call(nodev1.NewNodeClient(proxy).Append(forAlice)).ok(t).Recv()).err,
		"a stream that it passes": call(call(logv1.NewTopicsClient(proxy).ProduceBatchStream(forAlice)).ok(t).Recv()).err,
	}
	for _, method := range []string{"Node/EnableTopics", "Node/FetchCheckpoint", "Node/PlanBackup", "Mirror/Read"} {
		refusals[method] = conn.Invoke(r.ctx, "/node.v1."+method, &emptypb.Empty{}, &emptypb.Empty{})
	}
	for name, err := range refusals {
		require.Equal(t, codes.FailedPrecondition, status.Code(err), name)
		require.ErrorContains(t, err, "is too old: protocol", name)
	}
}
