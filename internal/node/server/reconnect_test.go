package server_test

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func (n *node) becomeLeader() {
	n.updateView(func(v *replica.View) { v.LeaderID, v.IsLeader, v.State = selfID, true, replica.StateLeader })
}

// countingClient is a client that counts its connections.
func (r *rig) countingClient(role tlsconf.Role, name string) (logv1.LogClient, *atomic.Int64) {
	dials := new(atomic.Int64)
	return logv1.NewLogClient(r.dial(role, name, grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
		dials.Add(1)
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}))), dials
}

// A node that has lost leadership makes each of its clients reconnect once. Their streams go on and no call
// fails. Proxies know the leader, and stay connected.
func TestClientsReconnectWhenLeadershipMoves(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.put("one")
	ctx := ctxOf(t)
	ask := func(c logv1.LogClient) {
		t.Helper()
		_, err := c.GetServers(ctx, &logv1.GetServersRequest{})
		require.NoError(t, err)
	}
	clients, dials := make([]logv1.LogClient, 20), make([]*atomic.Int64, 20)
	for i := range clients {
		clients[i], dials[i] = r.countingClient(tlsconf.RoleClient, fmt.Sprint("app", i))
		ask(clients[i])
	}
	proxy, proxyDials := r.countingClient(tlsconf.RoleProxy, "p1")
	ask(proxy)
	stream, err := clients[0].ConsumeStream(ctx, &logv1.ConsumeRequest{})
	require.NoError(t, err)
	next := func() {
		t.Helper()
		_, err := stream.Recv()
		require.NoError(t, err)
	}
	next()
	awaitDials := func(want int64) {
		t.Helper()
		testutil.Eventually(t, testTimeout, func() error {
			for i, c := range clients {
				ask(c)
				if n := dials[i].Load(); n != want {
					return fmt.Errorf("client %d has connected %d times, not %d", i, n, want)
				}
			}
			return nil
		})
	}

	// Neither a short loss of leadership nor an unfinished election makes clients reconnect.
	for range 10 {
		r.becomeFollower()
		r.becomeLeader()
	}
	r.updateView(func(v *replica.View) { v.LeaderID, v.IsLeader, v.State = "", false, replica.StateCandidate })
	r.becomeFollower()
	awaitDials(2)
	r.put("two")
	next() // the stream continues on its original connection

	// A change of leader between two other nodes does not disturb this node's clients.
	require.Zero(t, r.srv.ClientsToReconnect())
	r.updateView(func(v *replica.View) { v.LeaderID = "n3.00000003" })
	r.becomeLeader()
	testutil.Eventually(t, testTimeout, func() error {
		if n := r.srv.ClientsToReconnect(); n != len(clients) {
			return fmt.Errorf("%d clients are marked to reconnect", n)
		}
		return nil
	})
	r.becomeFollower()
	awaitDials(3)
	r.put("three")
	next()
	require.EqualValues(t, 1, proxyDials.Load())
}

// A client that connected while no leader was known may not know one. It reconnects when there is a leader.
func TestClientsOfALeaderlessNodeReconnect(t *testing.T) {
	r := start(t)
	r.updateView(func(v *replica.View) { v.LeaderID, v.IsLeader, v.State = "", false, replica.StateFollower })
	client, dials := r.countingClient(tlsconf.RoleClient, "app")
	ask := func() error {
		_, err := client.GetServers(ctxOf(t), &logv1.GetServersRequest{})
		return err
	}
	require.NoError(t, ask())
	r.becomeFollower()
	testutil.Eventually(t, testTimeout, func() error {
		if err := ask(); err != nil {
			return err
		}
		if n := dials.Load(); n != 2 {
			return fmt.Errorf("the client has connected %d times", n)
		}
		return nil
	})
}

// The health service "leader" shows whether this node leads, for clients that balance by it.
func TestHealthOfTheLeader(t *testing.T) {
	r := start(t)
	until := watchHealth(t, healthv1.NewHealthClient(r.dial(tlsconf.RoleClient, "app")), "leader")
	until(healthv1.HealthCheckResponse_SERVING)
	r.becomeFollower()
	until(healthv1.HealthCheckResponse_NOT_SERVING)
	r.becomeLeader()
	until(healthv1.HealthCheckResponse_SERVING)
	r.srv.SetDraining()
	until(healthv1.HealthCheckResponse_NOT_SERVING)
}
