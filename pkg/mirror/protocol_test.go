package mirror

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/protocol"
)

// editedStream changes each response of a stream.
type editedStream struct {
	grpc.ClientStream
	edit func(response any)
}

func (s editedStream) RecvMsg(m any) error {
	defer s.edit(m)
	return s.ClientStream.RecvMsg(m)
}

func editStreams(c *cluster, edit func(response any)) {
	redial(c, grpc.WithStreamInterceptor(func(ctx context.Context, d *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
		s, err := open(ctx, d, conn, method, opts...)
		return editedStream{s, edit}, err
	}))
}

// seeInFormat makes a cluster report another format.
func seeInFormat(c *cluster, format uint32) {
	editStreams(c, func(response any) {
		if d, ok := response.(*nodev1.Description); ok {
			d.Format = format
		}
	})
}

func TestAMirrorChangesNothingWhileAClusterIsTooOld(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("orders", 1)
	for _, role := range []string{"source", "target"} {
		m := newMirror(a, b)
		seeInFormat(map[string]*cluster{"source": &m.source, "target": &m.target}[role], protocol.Oldest-1)
		err := (&session{Mirror: m, task: &task{}}).follow(ctx)
		require.ErrorContains(t, err, protocol.TooOld("the cluster").Error())
		require.ErrorContains(t, err, role)
		d, _, _ := b.state()
		require.Empty(t, d.GetLinks())
	}

	m := newMirror(a, b)
	seeInFormat(&m.source, protocol.Oldest)
	seeInFormat(&m.target, protocol.Oldest)
	require.NoError(t, m.run(ctx, &task{isCatchUp: true}))
	require.Empty(t, m.Last().Problems)
	require.NoError(t, checkEqual(a, b, "orders"))
}
