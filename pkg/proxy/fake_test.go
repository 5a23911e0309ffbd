package proxy_test

import (
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/protocol"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/proxy"
	"github.com/logd-io/logd/pkg/tlsconf"
)

const (
	cluster = "test"
	uuid    = "7b1f4a52-6c3e-4b53-9d0c-0e8f5b8f1a11"
	bound   = 30 * time.Second // only detects a hang; not a speed requirement

	maxMessageBytes = 1<<20 + 64<<10 // the largest message that proxy and node accept
)

var gossipKey = base64.StdEncoding.EncodeToString(make([]byte, 32))

// node is a fake storage node that leads a cluster of one. Its log has one record, and streams stay open after that
// record. The node also has services that no proxy knows.
type node struct {
	nodev1.UnimplementedNodeServer
	id, addr    string
	absentPeers []*nodev1.Peer // extra peers that its view lists; set before a proxy connects

	mu      sync.Mutex
	leader  string   // guarded by mu
	cluster string   // guarded by mu
	next    uint64   // guarded by mu
	format  uint32   // guarded by mu
	linked  []string // guarded by mu

	endless atomic.Bool // FetchTopicStream sends large records as long as the caller reads them

	calls       chan call     // each passed-through call that came in; 16 are more than a test makes
	releaseSlow chan struct{} // closed: calls of Slow finish
	waitErrs    chan error    // why each call of Wait ended; 16 are more than a test makes
}

// call is a call as the node saw it.
type call struct {
	method string
	md     metadata.MD
	ctx    context.Context
}

func startNode(t testing.TB, ca *tlstest.CA) *node {
	t.Helper()
	lis := testutil.Listen(t)
	n := &node{
		id: "n1.0000000a", addr: lis.Addr().String(), leader: "n1.0000000a", cluster: uuid, next: 1, format: protocol.Oldest,
		calls: make(chan call, 16), releaseSlow: make(chan struct{}), waitErrs: make(chan error, 16),
	}
	src := ca.Source(t, tlsconf.RoleStorage, "n1")
	s := grpc.NewServer(
		grpc.Creds(credentials.NewTLS(src.Server([]string{tlsconf.ALPNgRPC}, tlsconf.RoleProxy))),
		grpc.UnknownServiceHandler(n.handleUnknown),
		grpc.MaxRecvMsgSize(maxMessageBytes),
	)
	nodev1.RegisterNodeServer(s, n)
	testutil.Serve(t, s, lis)
	return n
}

func (n *node) setLeader(id string) { n.updateView(func() { n.leader = id }) }

// updateView changes the content of the node's views.
func (n *node) updateView(change func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change()
}

func (n *node) WatchCluster(_ *nodev1.WatchClusterRequest, s grpc.ServerStreamingServer[nodev1.ClusterView]) error {
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		n.mu.Lock()
		leader, cluster, next, format := n.leader, n.cluster, n.next, n.format
		linked := n.linked
		n.mu.Unlock()
		if err := s.Send(&nodev1.ClusterView{
			ClusterId: cluster, Term: 1, LeaderId: leader, NodeId: n.id, Ready: cluster != "", Visible: next,
			Format: format, OffsetsArePositions: true, Protocol: protocol.Oldest, LinkedClusterIds: linked,
			Peers: append([]*nodev1.Peer{{Id: n.id, RpcAddr: n.addr, Voter: true}}, n.absentPeers...),
		}); err != nil {
			return err
		}
		select {
		case <-tick.C:
		case <-s.Context().Done():
			return s.Context().Err()
		}
	}
}

// Append acknowledges at once, and keeps nothing.
func (n *node) Append(s grpc.BidiStreamingServer[nodev1.AppendRequest, nodev1.AppendResponse]) error {
	var l forwardtest.Endless
	l.Next.Store(1)
	return l.Append(s)
}

// FetchTopicStream sends the one record, and then responses without records.
func (n *node) FetchTopicStream(req *nodev1.FetchRequest, s grpc.ServerStreamingServer[nodev1.FetchResponse]) error {
	send := func(offset uint64, value []byte) error {
		body, err := proto.Marshal(&logv1.Record{Value: value})
		if err != nil {
			return err
		}
		return s.Send(&nodev1.FetchResponse{Visible: offset + 1, Batches: []*nodev1.Batch{{FirstOffset: offset, Count: 1, Records: testutil.Batch(body)}}})
	}
	for at := req.Offset; n.endless.Load(); at++ {
		if err := send(at, make([]byte, 64<<10)); err != nil {
			return err
		}
	}
	if req.Offset == 0 {
		if err := send(0, []byte("only")); err != nil {
			return err
		}
	}
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			if err := s.Send(&nodev1.FetchResponse{Visible: 1}); err != nil {
				return err
			}
		case <-s.Context().Done():
			return s.Context().Err()
		}
	}
}

func (n *node) TopicOffsets(context.Context, *nodev1.OffsetsRequest) (*nodev1.OffsetsResponse, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return &nodev1.OffsetsResponse{Visible: n.next, Next: new(n.next), TopicId: record.DefaultTopicID}, nil
}

// handleUnknown handles all methods of the node's other services.
func (n *node) handleUnknown(_ any, ss grpc.ServerStream) error {
	ctx := ss.Context()
	method, _ := grpc.MethodFromServerStream(ss)
	if play := playHandlers[method]; play != nil {
		return play(n, ss)
	}
	md, _ := metadata.FromIncomingContext(ctx)
	n.calls <- call{method: method, md: md, ctx: ctx}
	ss.SetTrailer(metadata.Pairs("said-at-the-end", "trailer"))
	if err := ss.SetHeader(metadata.Pairs("said-first", "header")); err != nil {
		return err
	}
	echo := func() error {
		var m wrapperspb.StringValue
		if err := ss.RecvMsg(&m); err != nil {
			return err
		}
		return ss.SendMsg(&m)
	}
	switch method {
	case "/test.Other/Echo":
		return echo()
	case "/test.Other/EchoAll":
		return echoAll(ss)
	case "/test.Other/EchoAndFail":
		if err := echo(); err != nil {
			return err
		}
		return status.Error(codes.Aborted, "as asked")
	case "/test.Other/Slow":
		select {
		case <-n.releaseSlow:
			return echo()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return status.Errorf(codes.Unimplemented, "the node does not know %s", method)
}

// nextCall returns the next call that the node received.
func (n *node) nextCall(t *testing.T) call {
	t.Helper()
	return testutil.Receive(t, bound, n.calls, "a call reaches the node")
}

// conf returns a proxy's configuration with free ports and one static node.
func conf(t testing.TB, ca *tlstest.CA, n *node) config.Proxy {
	t.Helper()
	c := config.DefaultProxy()
	f := ca.Files(t, tlsconf.RoleProxy, "px")
	c.Upstream.TLS = tlsBlock(f)
	c.Listener.Address, c.Admin.Address, c.Gossip.Address = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	c.Discovery = []config.Discovery{{Kind: "static", Nodes: []string{n.addr}}}
	c.DrainTimeout = bound
	return c
}

// runningProxy is a proxy under Run.
type runningProxy struct {
	*proxy.Proxy
	stop func()
	done chan error // the result of Run
}

func run(t testing.TB, c config.Proxy) *runningProxy {
	t.Helper()
	return runWith(t, c, proxy.Deps{Version: "v0"})
}

func runWith(t testing.TB, c config.Proxy, deps proxy.Deps) *runningProxy {
	t.Helper()
	p, err := proxy.Open(c, deps)
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	r := &runningProxy{Proxy: p, stop: cancel, done: make(chan error, 1)}
	go func() { r.done <- p.Run(ctx) }()
	t.Cleanup(func() {
		require.NoError(t, p.Close())
		cancel()
	})
	return r
}

func (r *runningProxy) awaitReady(t testing.TB) {
	t.Helper()
	testutil.Eventually(t, bound, func() error {
		if code, body := get(t, r.AdminAddr(), "/readyz"); code != http.StatusOK {
			return fmt.Errorf("/readyz: %d %s", code, body)
		}
		return nil
	})
}

func get(t testing.TB, addr, path string) (code int, body string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), bound)
	defer cancel()
	page := testutil.Get(ctx, t, "http://"+addr+path)
	return page.Code, page.Body
}

func text(s string) *wrapperspb.StringValue { return wrapperspb.String(s) }

// tlsBlock returns the configuration block that names the files.
func tlsBlock(f tlsconf.Files) config.TLS {
	return config.TLS{CAFile: f.CA, CertFile: f.Cert, KeyFile: f.Key}
}
