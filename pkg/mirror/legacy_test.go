package mirror

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/replica/state/entry"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestNodesWithoutPagesAreDescribedAndReadAlike(t *testing.T) {
	ctx, a, b := twoSites(t)
	for i := range 6 {
		topic := fmt.Sprint("t", i%2)
		a.produce(topic, 1)
		_, err := a.Topic(topic).Cursor(fmt.Sprint("c", i)).Rewind(ctx, 1)
		require.NoError(t, err)
	}
	m, req := newMirror(a, b), &nodev1.DescribeRequest{Patterns: []string{"t*"}, Copied: map[uint64]uint64{2: 3, 3: 3}, Dated: map[string]uint64{"t0": 0, "t1": 1}}
	paged, err := m.source.describe(ctx, req)
	require.NoError(t, err)
	require.False(t, m.source.lacksPages)

	hidePages := func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
		if desc.ClientStreams {
			method += "Unknown"
		}
		return open(ctx, desc, conn, method, opts...)
	}
	m.source.close()
	m.source.conn, err = client.Dial(m.source.address, m.source.tls.Client(tlsconf.ALPNgRPC, tlsconf.RoleStorage, ""), grpc.WithStreamInterceptor(hidePages))
	require.NoError(t, err)
	whole, err := m.source.describe(ctx, req)
	require.NoError(t, err)
	require.True(t, m.source.lacksPages)
	paged.Version = whole.GetVersion()
	require.True(t, proto.Equal(whole, paged), "%v\n%v", whole, paged)

	require.NoError(t, m.run(ctx, &task{isCatchUp: true}))
	require.NoError(t, checkEqual(a, b, "t0", "t1"))
}

// inFormat makes a cluster report an older format.
type inFormat struct {
	grpc.ClientStream
	format uint32
}

func (s inFormat) RecvMsg(m any) error {
	defer lowerFormat(m, s.format)
	return s.ClientStream.RecvMsg(m)
}

func lowerFormat(m any, format uint32) {
	if d, ok := m.(*nodev1.Description); ok {
		d.Format = format
	}
}

// newFormat2Mirror returns a mirror that sees its target in format 2.
func newFormat2Mirror(a, b *site) *Mirror {
	m := newMirror(a, b)
	seeInFormat2(&m.target)
	return m
}

func seeInFormat2(old *cluster) { seeInFormat(old, entry.FormatTopics) }

func seeInFormat(old *cluster, format uint32, more ...grpc.DialOption) {
	redial(old, append(more,
		grpc.WithUnaryInterceptor(func(ctx context.Context, method string, req, resp any, c *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			defer lowerFormat(resp, format)
			return invoke(ctx, method, req, resp, c, opts...)
		}),
		grpc.WithStreamInterceptor(func(ctx context.Context, d *grpc.StreamDesc, c *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
			s, err := open(ctx, d, c, method, opts...)
			return inFormat{s, format}, err
		}))...)
}

func TestFormat2GetsWhatItCanExpress(t *testing.T) {
	ctx, a, b := twoSites(t)
	m := newFormat2Mirror(a, b)
	a.produce("in", 3)
	got := a.receive(3)
	must(a.queue().Retry(ctx, time.Hour, "", got[1].GetReceipt()))
	a.output(got[2].GetReceipt())
	require.NoError(t, m.run(ctx, &task{isCatchUp: true}))
	require.Empty(t, m.Last().Problems)

	must(a.queue().Set(ctx, &logv1.QueueSettings{BackoffMs: new(uint64(5))}))
	a.produce("in", 1)
	require.ErrorContains(t, m.catchUp(ctx), record.Consumer{Topic: "in", Name: "q", Queue: true}.String()+" has settings or waiting jobs that need format 3")
	_, err := nodev1.NewMirrorClient(a.Conn()).Describe(ctx, &nodev1.DescribeRequest{Patterns: []string{"*"}})
	require.ErrorContains(t, err, "this version of logd mirror cannot copy")

	must(a.Topic("in").Schedule(ctx, client.After(time.Hour), sample(4)))
	require.ErrorContains(t, (&session{Mirror: m, task: &task{}}).follow(ctx), "would run it early")
	forcePromote(a, b)
	require.Equal(t, []Consumer{everyConsumer}, mayRepeat(a, b))
	b.requireDeliveries(0, 3)
}

func TestASourceInFormat2IsCopiedWithItsQueues(t *testing.T) {
	ctx, a, b := twoSites(t)
	m := newMirror(a, b)
	seeInFormat2(&m.source)
	a.produce("in", 3)
	a.output(a.receive(3)[1].GetReceipt())
	require.NoError(t, m.run(ctx, &task{isCatchUp: true}))
	require.True(t, m.hasLegacyCluster())
	require.Empty(t, m.Last().Problems)
	require.Empty(t, must(m.Promote(ctx, "", false)).MayRepeat)
	b.requireDeliveries(0, 2)
}
