package control

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/internal/proxy/routing/upstream"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/protocol"
)

// A node's last view may arrive after its connection was seen to break, and nothing follows it. The view may
// name the leader, but must not mark the node as reachable. If the other nodes belong to another cluster,
// clients must still be told so.
func TestALateViewDoesNotMarkANodeReachable(t *testing.T) {
	pool := upstream.New(upstream.Config{
		Credentials: func(string) credentials.TransportCredentials { return insecure.NewCredentials() },
	})
	var holder route.Holder
	c, err := New(Config{Pool: pool, Holder: &holder})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	var workers sync.WaitGroup
	defer func() { cancel(); workers.Wait(); require.NoError(t, pool.Close()) }()
	l := newLoop(ctx, c, &workers)
	join := func(id string) *link {
		n, err := pool.Ensure(id, "127.0.0.1:1") // nothing listens there: the test sets the connection's state
		require.NoError(t, err)
		k := &link{node: n}
		k.ctx, k.cancel = context.WithCancel(ctx)
		l.members[id] = &member{id: id, link: k}
		return k
	}
	view := func(id, cluster string, term uint64) *nodev1.ClusterView {
		return &nodev1.ClusterView{NodeId: id, ClusterId: cluster, Term: term, LeaderId: "a", Ready: true, Visible: 3, Format: protocol.Oldest, Protocol: protocol.Oldest}
	}
	publish := func() *Status { l.publish(l.sortedMembers(), time.Now()); return c.Status() }

	a, b := join("a"), join("b")
	for _, k := range []*link{a, b} {
		l.onStateChange(k, connectivity.Ready)
		l.onView(k, view(k.node.ID(), "ours", 1))
	}
	l.onStateChange(a, connectivity.TransientFailure)
	l.onView(a, view("a", "ours", 2))
	st := publish()
	require.EqualValues(t, 2, st.Term, "the late view still advances the term")
	require.False(t, st.Nodes[0].HasView, "%+v", st.Nodes[0])
	require.Empty(t, st.LeaderID)

	l.onStateChange(b, connectivity.Connecting)
	l.onStateChange(b, connectivity.Ready)
	l.onView(b, view("c", "other", 1))
	require.Equal(t, "other", publish().OtherID)
	require.Equal(t, "other", holder.Load().OtherID, "the routing table names the other cluster")

	l.onStateChange(b, connectivity.TransientFailure)
	l.onView(b, view("c", "other", 1))
	require.Empty(t, publish().OtherID, "no node answers")
	require.Empty(t, holder.Load().OtherID)
	require.Empty(t, publish().Nodes[1].Problem)
}

// When control ignores a node, the reason says whether the node has lost its data or is a different node.
func TestIdentityMismatch(t *testing.T) {
	l := &loop{cluster: "ours"}
	for _, tt := range []struct{ id, cluster, want string }{
		{"n1.00000001", "ours", ""},
		{"n1.aaaaaaaa", "", "it calls itself n1.aaaaaaaa: it is back without its data, and logd members says what to do"},
		{"n1.aaaaaaaa", "ours", "it calls itself n1.aaaaaaaa"},
		{"n2.00000002", "", "it calls itself n2.00000002"},
		{"n1.aaaaaaaa", "other", "it belongs to cluster other, not ours"},
	} {
		require.Equal(t, tt.want, l.identityMismatch("n1.00000001", &nodev1.ClusterView{NodeId: tt.id, ClusterId: tt.cluster}))
	}
}
