package forwardtest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/logd-io/logd/internal/base/rpc/rpcserver/rpcservertest"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/protocols/forward"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// BareNode is node "a" for a routing table, with a connection and nothing else.
type BareNode struct{ ClientConn *grpc.ClientConn }

// These make a BareNode a route.Upstream.

func (BareNode) ID() string                       { return "a" }
func (BareNode) InFlight() int64                  { return 0 }
func (BareNode) Addr() string                     { return "" }
func (n BareNode) Conn() grpc.ClientConnInterface { return n.ClientConn }
func (BareNode) Acquire() func()                  { return func() {} }
func (BareNode) Received() int64                  { return 0 }
func (BareNode) Answered()                        {}

// ServeThrough serves leader over TCP, and returns a connection to it, and one to a Forwarder
// that has it as the only node.
func ServeThrough(b testing.TB, leader *grpc.Server) (direct, through *grpc.ClientConn) {
	up := testutil.Listen(b)
	testutil.Serve(b, leader, up)
	direct = testutil.Dial(b, up.Addr().String(), nil)
	var h route.Holder
	h.Publish(route.New(route.Spec{ClusterID: ClusterID, Term: 1, Leader: BareNode{direct}}))
	fwd, err := forward.New(forward.Config{Relay: relay.Config{Tables: &h}})
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, fwd.Close()) })
	down := testutil.Listen(b)
	rpcservertest.Serve(b, serverConfig(fwd), down)
	return direct, testutil.Dial(b, down.Addr().String(), nil)
}

// Endless is a leader that does no work, so that a benchmark measures gRPC and the proxy.
type Endless struct {
	nodev1.UnimplementedNodeServer
	logv1.UnimplementedLogServer
	Size, Count int             // a fetched batch has Count values of Size bytes
	Pace        func(at uint64) // if set, runs before each fetched batch
	Next        atomic.Uint64   // the offset of the next appended record
}

// Append acknowledges at once, and keeps nothing.
func (l *Endless) Append(s grpc.BidiStreamingServer[nodev1.AppendRequest, nodev1.AppendResponse]) error {
	if err := s.SendHeader(nil); err != nil {
		return err
	}
	for {
		r, err := s.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		first := l.Next.Add(uint64(r.Count)) - uint64(r.Count)
		if err := s.Send(Acknowledgement(r, first)); err != nil {
			return err
		}
	}
}

// Acknowledgement returns the response that gives the records of r consecutive offsets, beginning at first.
func Acknowledgement(r *nodev1.AppendRequest, first uint64) *nodev1.AppendResponse {
	resp := &nodev1.AppendResponse{FirstSequence: r.FirstSequence, Count: r.Count, Position: first}
	for _, p := range r.Parts {
		resp.Parts = append(resp.Parts, &nodev1.PartResult{Offset: resp.Position})
		resp.Position += uint64(p.Count)
	}
	return resp
}

// Produce acknowledges at once, and keeps nothing.
func (l *Endless) Produce(context.Context, *logv1.ProduceRequest) (*logv1.ProduceResponse, error) {
	return &logv1.ProduceResponse{Offset: l.Next.Add(1) - 1}, nil
}

// FetchTopicStream sends the same batch for ever.
func (l *Endless) FetchTopicStream(r *nodev1.FetchRequest, s grpc.ServerStreamingServer[nodev1.FetchResponse]) error {
	batch := bytes.Repeat(testutil.Batch(protowire.AppendBytes([]byte{0x0a}, make([]byte, l.Size))), l.Count)
	for at := r.Offset; ; at += uint64(l.Count) {
		if l.Pace != nil {
			l.Pace(at)
		}
		if err := s.Send(&nodev1.FetchResponse{Batches: []*nodev1.Batch{{FirstOffset: at, Count: uint32(l.Count), Records: batch}}}); err != nil {
			return err
		}
	}
}
