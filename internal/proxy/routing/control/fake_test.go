package control_test

import (
	"context"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/proxy/routing/control"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/internal/proxy/routing/upstream"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/protocol"
	"github.com/logd-io/logd/pkg/discovery"
)

const (
	clusterID      = "7b1f4a52-6c3e-4b53-9d0c-0e8f5b8f1a11"
	otherClusterID = "00000000-6c3e-4b53-9d0c-0e8f5b8f1a11"
	waitTimeout    = 30 * time.Second // only detects a hang; not a speed requirement
)

// fakeNode is a node that sends the views that a test sets.
type fakeNode struct {
	nodev1.UnimplementedNodeServer
	t    *testing.T
	id   string
	addr string

	mu        sync.Mutex
	view      *nodev1.ClusterView // the current view
	silent    bool                // if true, the node sends nothing on any watch
	changed   chan struct{}       // closed and replaced, under mu, when the above change
	watches   int                 // open now
	heartbeat time.Duration       // the heartbeat that the newest watch asked for

	stop func() // stops the most recently started server
}

func (f *fakeNode) WatchCluster(req *nodev1.WatchClusterRequest, s grpc.ServerStreamingServer[nodev1.ClusterView]) error {
	f.mu.Lock()
	f.heartbeat = time.Duration(req.GetHeartbeatMs()) * time.Millisecond
	f.mu.Unlock()
	f.count(+1)
	defer f.count(-1)
	repeat := time.NewTicker(100 * time.Millisecond)
	defer repeat.Stop()
	for {
		f.mu.Lock()
		v, silent, changed := f.view, f.silent, f.changed
		f.mu.Unlock()
		if !silent {
			if err := s.Send(v); err != nil {
				return err
			}
		}
		select {
		case <-changed:
		case <-repeat.C:
		case <-s.Context().Done():
			return status.FromContextError(s.Context().Err()).Err()
		}
	}
}

func (f *fakeNode) count(d int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.watches += d
}

func (f *fakeNode) openWatches() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.watches
}

// updateView changes the view that the node sends.
func (f *fakeNode) updateView(change func(v *nodev1.ClusterView)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.view = proto.Clone(f.view).(*nodev1.ClusterView)
	change(f.view)
	f.wake()
}

func (f *fakeNode) setSilent(silent bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.silent = silent
	f.wake()
}

func (f *fakeNode) wake() { close(f.changed); f.changed = make(chan struct{}) }

// start starts the node's server. A restarted node listens on its previous address.
func (f *fakeNode) start() {
	f.t.Helper()
	addr := f.addr
	if addr == "" {
		addr = testutil.UnusedAddr(f.t) // no other socket takes the port while the node is down
	}
	lis, err := net.Listen("tcp", addr)
	require.NoError(f.t, err)
	f.addr = lis.Addr().String()
	srv := grpc.NewServer()
	nodev1.RegisterNodeServer(srv, f)
	healthv1.RegisterHealthServer(srv, fakeHealth{node: f})
	f.stop = testutil.Serve(f.t, srv, lis)
}

// fakeSource is a discovery source that sends the sets of nodes that a test gives it.
type fakeSource chan []discovery.Node

func (v fakeSource) Run(ctx context.Context, up chan<- []discovery.Node) error {
	for {
		select {
		case set := <-v:
			if err := discovery.Send(ctx, up, set); err != nil {
				return err
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// rig has several fake nodes and a Control that watches them.
type rig struct {
	t      *testing.T
	nodes  []*fakeNode
	source fakeSource
	holder *route.Holder
	pool   *upstream.Pool
	c      *control.Control
	stop   func() error
}

func id(i int) string { return fmt.Sprintf("n%d.0000000%d", i, i) }

// newRig makes n nodes that are ready, have the same position, and name node 0 as the leader of term 1.
func newRig(t *testing.T, n int, adjust func(*control.Config)) *rig {
	t.Helper()
	ids := make([]string, n)
	for i := range ids {
		ids[i] = id(i)
	}
	return newRigOf(t, ids, adjust)
}

// newRigOf is newRig for nodes with these ids. The first must be id(0).
func newRigOf(t *testing.T, ids []string, adjust func(*control.Config)) *rig {
	t.Helper()
	r := &rig{t: t, source: make(fakeSource), holder: new(route.Holder)}
	for _, id := range ids {
		f := &fakeNode{t: t, id: id, changed: make(chan struct{})}
		f.start()
		r.nodes = append(r.nodes, f)
	}
	var peers []*nodev1.Peer
	for _, f := range r.nodes {
		peers = append(peers, &nodev1.Peer{Id: f.id, RpcAddr: f.addr, Voter: !upstream.IsReadReplica(f.id)})
	}
	for _, f := range r.nodes {
		f.view = &nodev1.ClusterView{
			ClusterId: clusterID, Term: 1, LeaderId: id(0), Peers: peers, Visible: 1000, NodeId: f.id, Ready: true, Format: protocol.Oldest, Protocol: protocol.Oldest,
		}
	}
	r.pool = upstream.New(upstream.Config{
		Credentials:  func(string) credentials.TransportCredentials { return insecure.NewCredentials() },
		DrainTimeout: time.Millisecond,
	})
	cfg := control.Config{
		Sources: []discovery.Source{r.source}, Pool: r.pool, Holder: r.holder, MaxLag: 100,
	}
	if adjust != nil {
		adjust(&cfg)
	}
	c, err := control.New(cfg)
	require.NoError(t, err)
	r.c = c
	r.stop = testutil.Start(context.Background(), c.Run)
	t.Cleanup(func() {
		require.ErrorIs(t, r.stop(), context.Canceled)
		require.NoError(t, r.pool.Close())
	})
	return r
}

// awaitHints waits until control has acted on the hints it was given. It sends the set of nodes four times. Once the
// fourth is sent, control's loop has received the second. So the loop has finished with the first set, and with every
// earlier hint.
func (r *rig) awaitHints() {
	for range 4 {
		r.discoverAll()
	}
}

// discoverSeeds sends the addresses of these nodes, without ids.
func (r *rig) discoverSeeds(indexes ...int) {
	var set []discovery.Node
	for _, i := range indexes {
		set = append(set, discovery.Node{RPCAddr: r.nodes[i].addr})
	}
	r.send(set)
}

// discoverAll sends ids and addresses of all nodes.
func (r *rig) discoverAll() {
	var set []discovery.Node
	for _, f := range r.nodes {
		set = append(set, discovery.Node{ID: f.id, RPCAddr: f.addr})
	}
	r.send(set)
}

func (r *rig) send(set []discovery.Node) {
	r.t.Helper()
	select {
	case r.source <- set:
	case <-time.After(waitTimeout):
		r.t.Fatal("the control loop does not receive the set")
	}
}

// updateAllViews changes the view of every node.
func (r *rig) updateAllViews(change func(v *nodev1.ClusterView)) {
	for _, f := range r.nodes {
		f.updateView(change)
	}
}

// awaitTable waits for a table with this leader ("" for none) and these followers.
func (r *rig) awaitTable(leader string, followers ...string) *route.Table {
	r.t.Helper()
	var tab *route.Table
	testutil.EventuallyOn(r.t, waitTimeout, func() <-chan struct{} { return r.holder.Load().Superseded() }, func() error {
		tab = r.holder.Load()
		lead, reads := routes(tab)
		if lead != leader || fmt.Sprint(reads) != fmt.Sprint(followers) {
			return fmt.Errorf("table: leader %q followers %v; want %q %v; status %+v", lead, reads, leader, followers, r.c.Status())
		}
		return nil
	})
	return tab
}

func routes(tab *route.Table) (leader string, followers []string) {
	if tab.Leader != nil {
		leader = tab.Leader.ID()
	}
	for _, f := range tab.Followers {
		followers = append(followers, f.ID())
	}
	return leader, followers
}

// eventually waits for a condition that the table does not show.
func (r *rig) eventually(check func() error) {
	r.t.Helper()
	testutil.Eventually(r.t, waitTimeout, check)
}

var errUnavailable = status.Error(codes.Unavailable, "gone")
