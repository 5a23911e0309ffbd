package e2e_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/test/e2e/smart"
	"github.com/logd-io/logd/test/harness"
)

// standardTLS returns the credentials of a program that knows nothing of logd: a CA, a certificate, and the
// library's own check of host names.
func (w *world) standardTLS() credentials.TransportCredentials {
	w.t.Helper()
	f := w.Cert("client")
	conf := tlstest.Trusting(w.t, f.CA)
	conf.Certificates, conf.MinVersion = []tls.Certificate{tlstest.KeyPair(w.t, f)}, tls.VersionTLS13
	return credentials.NewTLS(conf)
}

func (w *world) dialSmart(address string, opt smart.Options) *grpc.ClientConn {
	w.t.Helper()
	return w.closeOnCleanup(smart.Dial(address, opt))
}

// smartLog maps offsets to the values that were acknowledged to a client that does its own load balancing.
type smartLog map[uint64]string

// add produces one more record, and returns the node that took it.
func (l smartLog) add(ctx context.Context, conn *grpc.ClientConn) (node string, err error) {
	var from peer.Peer
	value := fmt.Sprint("record ", len(l))
	resp, err := logv1.NewLogClient(conn).Produce(ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte(value)}}, grpc.Peer(&from))
	if err != nil {
		return "", err
	}
	if old, taken := l[resp.GetOffset()]; taken {
		return "", fmt.Errorf("offset %d was given to %q before", resp.GetOffset(), old)
	}
	l[resp.GetOffset()] = value
	return from.Addr.String(), nil
}

// addAt produces 20 records, and returns an error unless the given leader accepts them all.
func (w *world) addAt(leader *harness.Node, conn *grpc.ClientConn, l smartLog) error {
	for range 20 {
		node, err := l.add(w.ctx, conn)
		if err != nil {
			return err
		}
		if node != leader.RPC {
			return fmt.Errorf("%s accepted a record, but the leader is %s", node, leader.RPC)
		}
	}
	return nil
}

// consumeEach reads all of l, one call per record, and returns how many calls each node answered. A follower
// may report that it is a moment behind the leader. That call is repeated.
func (w *world) consumeEach(conn *grpc.ClientConn, l smartLog) map[string]int {
	w.t.Helper()
	readsByNode := map[string]int{}
	for off, want := range l {
		w.until(fmt.Sprintf("consume %d", off), func() error {
			var from peer.Peer
			resp, err := logv1.NewLogClient(conn).Consume(w.ctx, &logv1.ConsumeRequest{Offset: off}, grpc.Peer(&from))
			if apierr.ReasonOf(err) == apierr.ReasonBehind {
				return err
			}
			if err != nil {
				return harness.Permanent(err)
			}
			if got := string(resp.GetRecord().GetValue()); got != want {
				return harness.Permanent(fmt.Errorf("offset %d holds %q", off, got))
			}
			readsByNode[from.Addr.String()]++
			return nil
		})
	}
	return readsByNode
}

// (a) Directly at the nodes: produces go to the leader, and consumes evenly to the followers. When the leader is
// killed, at most the calls in progress fail, and the client continues with the next leader by itself. The client
// keeps calling GetServers for as long as its connection to the old leader stays broken.
func TestSmartClientAtTheNodes(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := startStable(t)
	leader := w.leader()
	conn, log := w.dialSmart(w.follower().RPC, smart.Options{Servers: w.standardTLS()}), smartLog{}
	require.NoError(t, w.addAt(leader, conn, log))
	w.until("both followers have all records, and the client is connected to both", func() error {
		// A follower that is behind would leave its reads to the other and skew the balance.
		for _, node := range w.Nodes {
			if _, err := w.ReadNode(w.ctx, node, slices.Max(slices.Collect(maps.Keys(log)))+1); err != nil {
				return err
			}
		}
		if readsByNode := w.consumeEach(conn, log); len(readsByNode) < 2 {
			return fmt.Errorf("the reads went only to %v", readsByNode)
		}
		return nil
	})
	readsByNode := w.consumeEach(conn, log)
	for _, node := range w.Nodes {
		if n := readsByNode[node.RPC]; node == leader && n > 0 || node != leader && (n < 6 || n > 14) {
			t.Fatalf("the reads went to %v", readsByNode)
		}
	}

	require.NoError(t, leader.Kill())
	var refused []error
	w.until("the client has found the next leader", func() error {
		ctx, cancel := context.WithTimeout(w.ctx, 2*time.Second)
		defer cancel()
		_, err := log.add(ctx, conn)
		if err != nil {
			refused = append(refused, err)
		}
		return err
	})
	t.Logf("%d produces failed meanwhile: %v", len(refused), refused)
	for _, err := range refused {
		// A call may fail because there is no connection, no leader became known in time, or the node is not the
		// leader at that moment. It must never get a wrong answer.
		require.Contains(t, []codes.Code{codes.Unavailable, codes.DeadlineExceeded, codes.FailedPrecondition, codes.Aborted}, status.Code(err), "%v", err)
	}
	for range 20 {
		_, err := log.add(w.ctx, conn)
		require.NoError(t, err)
	}
	w.consumeEach(conn, log)
}

// (a) When leadership moves and no connection breaks, the former leader makes its clients reconnect. The default
// client of package smart then calls GetServers again, and produces resume within seconds, as they do when the leader
// is killed. A client that calls GetServers after a refusal, and one that finds the leader by health checks, continue
// as well.
func TestSmartClientsWhenLeadershipMoves(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := startStable(t)
	creds := w.standardTLS()
	clients := map[string]*grpc.ClientConn{}
	leader := w.leader()
	clients["asks when a connection breaks"] = w.dialSmart(leader.RPC, smart.Options{Servers: creds})
	clients["asks on a refusal"] = w.dialSmart(leader.RPC, smart.Options{Servers: creds, AskOnRefusal: true})
	byHealth, err := smart.ToLeader([]string{w.Nodes[0].RPC, w.Nodes[1].RPC, w.Nodes[2].RPC}, creds)
	require.NoError(t, err)
	t.Cleanup(func() { _ = byHealth.Close() })
	clients["uses health checks"] = byHealth
	for name, conn := range clients {
		_, err := produce(w.ctx, conn, "before")
		require.NoError(t, err, name)
	}
	awaitProduces := func(when string) {
		t.Helper()
		begun := time.Now()
		for name, conn := range clients {
			w.until(when+", the client that "+name+" produces again", func() error {
				ctx, cancel := context.WithTimeout(w.ctx, 2*time.Second)
				defer cancel()
				_, err := produce(ctx, conn, "after")
				return err
			})
			t.Logf("%s, the client that %s produced again after %v", when, name, time.Since(begun).Round(time.Millisecond))
		}
	}
	for range 3 {
		w.transferLeadership()
		awaitProduces("after a transfer")
	}
	if w.leader() == leader { // the clients' seed node has to survive
		w.transferLeadership()
	}
	require.NoError(t, w.leader().Kill())
	awaitProduces("after a kill")
}

// transferLeadership asks the leader for a transfer, and requires that the response names the new leader. The cluster
// needs withLongHeartbeat, because Raft gives up on a transfer after one heartbeat timeout.
func (w *world) transferLeadership() {
	w.t.Helper()
	old := w.leader()
	resp, err := nodev1.NewNodeClient(w.dial("admin", old)).TransferLeadership(w.ctx, &nodev1.TransferLeadershipRequest{})
	require.NoError(w.t, err)
	next := w.leader()
	require.NotEqual(w.t, old.Name, next.Name)
	require.Equal(w.t, w.stats(next).GetNodeId(), resp.GetLeaderId())
}

// (b) Behind a proxy, which lists itself as the only server and leader: the client never sees a lagging follower, and
// a dead leader causes a pause but no error.
func TestSmartClientBehindAProxy(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	for name, listener := range map[string]string{"tcp": "", "unix": "unix://" + filepath.Join(shortDir(t), "p.sock")} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := prepare(t, nil)
			if listener != "" {
				w.proxy.Addr = listener
				w.proxy.Args = append(w.proxy.Args, "-listener-address", listener)
			}
			w.up()
			conn := w.dialSmart(w.proxy.Addr, smart.Options{Servers: insecure.NewCredentials()})

			resp, err := logv1.NewLogClient(conn).GetServers(w.ctx, &logv1.GetServersRequest{})
			require.NoError(t, err)
			require.Len(t, resp.GetServers(), 1)
			require.Equal(t, w.proxy.Addr, resp.GetServers()[0].GetRpcAddr())
			require.True(t, resp.GetServers()[0].GetIsLeader())

			// Each client reads what it has written, with no pause between.
			const clients, minReads = 4, 400
			var done, atKill atomic.Int64
			killed := make(chan struct{})
			var wg sync.WaitGroup
			for c := range clients {
				wg.Go(func() {
					for i := 0; ; i++ {
						value := fmt.Sprintf("client %d record %d", c, i)
						off, err := produce(w.ctx, conn, value)
						if err != nil {
							t.Errorf("%s: %v", value, err)
							return
						}
						got, err := logv1.NewLogClient(conn).Consume(w.ctx, &logv1.ConsumeRequest{Offset: off})
						if err != nil || string(got.GetRecord().GetValue()) != value {
							t.Errorf("%s at %d: %v, %v", value, off, got, err)
							return
						}
						n := done.Add(1)
						select {
						case <-killed:
							if n > atKill.Load()+minReads {
								return
							}
						default:
						}
					}
				})
			}
			w.until("some traffic", func() error {
				if n := done.Load(); n < minReads && !t.Failed() {
					return fmt.Errorf("%d reads", n)
				}
				return nil
			})
			require.NoError(t, w.leader().Kill())
			atKill.Store(done.Load())
			close(killed)
			wg.Wait()
		})
	}
}

// shortDir returns a folder whose path leaves room for a socket's name.
func shortDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "smart")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	return dir
}

// (c) The client asks a proxy for the nodes, and no record goes through the proxy. The proxy knows the next
// leader before the client asks, whichever node has died.
func TestSmartClientDiscoversNodesThroughAProxy(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := prepare(t, nil, withLongHeartbeat)
	directory, err := w.AddProxy(`get_servers = "cluster"`)
	require.NoError(t, err)
	w.up()
	nodes := []string{w.Nodes[0].RPC, w.Nodes[1].RPC, w.Nodes[2].RPC}
	leader := w.leader()
	log := smartLog{}
	conn := w.dialSmart(directory.Addr, smart.Options{Servers: w.standardTLS(), Ask: insecure.NewCredentials()})
	require.NoError(t, w.addAt(leader, conn, log))
	for addr := range w.consumeEach(conn, log) {
		require.Contains(t, nodes, addr)
		require.NotEqual(t, leader.RPC, addr, "a read went to the leader")
	}

	require.NoError(t, leader.Kill())
	w.until("the client has found the next leader", func() error {
		ctx, cancel := context.WithTimeout(w.ctx, 2*time.Second)
		defer cancel()
		_, err := log.add(ctx, conn)
		return err
	})
	w.consumeEach(conn, log)
	naive, err := harness.Naive(directory.Addr)
	require.NoError(t, err)
	defer naive.Close()
	resp, err := logv1.NewLogClient(naive).GetServers(w.ctx, &logv1.GetServersRequest{})
	require.NoError(t, err)
	var named, leading []string
	for _, s := range resp.GetServers() {
		named = append(named, s.GetRpcAddr())
		if s.GetIsLeader() {
			leading = append(leading, s.GetRpcAddr())
		}
	}
	slices.Sort(named)
	require.Equal(t, nodes, named)
	require.Equal(t, []string{w.leader().RPC}, leading)
	for _, addr := range named {
		_, _, err := net.SplitHostPort(addr)
		require.NoError(t, err)
	}
}
