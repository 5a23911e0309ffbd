package forwardtest

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/proxy/forward"
	"github.com/logd-io/logd/pkg/proxy/relay"
	"github.com/logd-io/logd/pkg/proxy/route"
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
	direct = serve(b, leader)
	var h route.Holder
	h.Publish(route.New(route.Spec{ClusterID: ClusterID, Term: 1, Leader: BareNode{direct}}))
	fwd, err := forward.New(forward.Config{Relay: relay.Config{Tables: &h}})
	require.NoError(b, err)
	down := grpc.NewServer(relay.ServerCodec())
	fwd.Register(down)
	b.Cleanup(func() { require.NoError(b, fwd.Close()) })
	return direct, serve(b, down)
}

func serve(b testing.TB, s *grpc.Server) *grpc.ClientConn {
	lis := testutil.Listen(b)
	testutil.Serve(b, s, lis)
	return testutil.Dial(b, lis.Addr().String(), nil)
}
