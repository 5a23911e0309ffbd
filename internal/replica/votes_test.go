package replica_test

import (
	"bytes"
	"errors"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/testutil"
)

// lossyNet drops selected AppendEntries RPCs between nodes, as a lossy network does.
type lossyNet struct {
	mu      sync.Mutex
	filters map[[2]string]func(rpc []byte) bool // by {sender, receiver}: which AppendEntries are lost; guarded by mu
}

func newLossyNet(c *cluster) *lossyNet {
	p := &lossyNet{filters: map[[2]string]func([]byte) bool{}}
	c.wrap = func(from, to string, conn net.Conn) net.Conn {
		return &lossyConn{Conn: conn, lossyNet: p, path: [2]string{from, to}}
	}
	return p
}

// drop sets which AppendEntries are lost from one node to another; nil: none.
func (p *lossyNet) drop(from, to *node, which func(rpc []byte) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.filters[[2]string{from.id, to.id}] = which
}

func everyRPC([]byte) bool { return true }

// lossyConn is a Raft connection. One goroutine at a time writes an RPC, and then reads the response.
type lossyConn struct {
	net.Conn
	lossyNet    *lossyNet
	path        [2]string
	sentPreface bool // the preface was sent
	inRPC       bool // an RPC is being written
}

func (c *lossyConn) Write(b []byte) (int, error) {
	const appendEntries = 0 // the first byte of the RPC
	begins := c.sentPreface && !c.inRPC
	c.inRPC, c.sentPreface = c.sentPreface, true
	if begins && b[0] == appendEntries {
		c.lossyNet.mu.Lock()
		lost := c.lossyNet.filters[c.path]
		c.lossyNet.mu.Unlock()
		if lost != nil && lost(b) {
			return 0, errors.Join(errors.New("lost"), c.Conn.Close())
		}
	}
	return c.Conn.Write(b)
}

func (c *lossyConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.inRPC = false
	return n, err
}

// A new leader's entries replace entries that a node had acknowledged. That leader stops permanently before the
// node has an entry as new as the replaced ones. The remaining nodes still elect a leader.
func TestANodeWhoseEntriesWereReplacedElects(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := newCluster(t, nil)
		net := newLossyNet(c)
		c.bootSettled(3)
		first := c.leader()
		rest := c.others(first)

		// The leader is cut off with entries that take several RPCs.
		c.partition(first)
		large := string(make([]byte, 1<<20-100))
		first.r.ProposeRound(large, large, large, large)

		// The next leader is cut off too, with one entry of a newer term.
		net.drop(rest[0], rest[1], everyRPC)
		net.drop(rest[1], rest[0], everyRPC)
		common := rest[0].r.Log().Last()
		c.eventually(func() bool { return rest[0].r.Log().Last()+rest[1].r.Log().Last() > 2*common }, "a second leader")
		second, third := rest[0], rest[1]
		if third.r.Log().Last() > common {
			second, third = third, second
		}
		time.Sleep(time.Second) // the second leader writes its own frontier to disk; see election.Frontiers
		own := second.r.Log().Last()
		_ = second.stop()
		net.drop(second, third, nil)
		net.drop(third, second, nil)

		// The first leader is elected again, and replicates only some of its entries to the second.
		net.drop(first, third, everyRPC)
		net.drop(first, second, func([]byte) bool { return second.r.Log().Last() > own })
		c.heal()
		c.eventually(func() bool { return first.r.View().State == "leader" }, "the first leads again")
		second.start()
		c.eventually(func() bool { return second.r.Log().Last() > own }, "entries are replaced")
		require.Less(t, second.r.Log().Last(), first.r.Log().Last())
		_ = first.stop()
		c.eventually(func() bool { return second.r.View().IsLeader || third.r.View().IsLeader }, "two of three nodes elect a leader")
		c.close()
	})
}

// A node restarts on an old disk, whose configuration lacks a voter that joined later. Only that voter has all records,
// and the nodes elect no leader until it is back.
func TestANodeFromBeforeAVoterJoined(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := newCluster(t, nil)
		net := newLossyNet(c)
		c.boot(2)
		restored, lagging := c.node(nodeID(1)), c.node(nodeID(2))
		c.produce([16]byte{1}, 0, numbered(0, 10)...)
		restored.awaitNext(10)
		lagging.awaitNext(10)
		time.Sleep(2 * time.Second)
		before := restored.fs.Kill()

		complete := c.startBound(nodeID(3), testCluster)
		require.NoError(t, c.leader().r.AddVoter(t.Context(), complete.id))
		complete.awaitNext(10)
		for _, n := range []*node{restored, complete} { // drop the records, but let heartbeats through
			net.drop(n, lagging, func(rpc []byte) bool { return bytes.Contains(rpc, []byte("record ")) })
		}
		if c.leader() == lagging {
			require.NoError(t, lagging.r.Transfer(t.Context(), complete.id))
			complete.await("leads", func(v replica.View) bool { return v.IsLeader })
		}
		c.produce([16]byte{1}, 10, numbered(10, 40)...)
		restored.awaitNext(40)
		complete.awaitNext(40)
		time.Sleep(2 * time.Second)
		_ = lagging.stop()
		_ = restored.stop()
		_ = complete.stop()
		net.drop(restored, lagging, nil)
		net.drop(complete, lagging, nil)

		restored.fs = before
		restored.start()
		lagging.start()
		time.Sleep(time.Minute)
		c.requireNoLeader()
		complete.start()
		c.awaitNext(40)
		c.close()
	})
}

// A node may have voted in terms far ahead of the others, because its own term was repaired or it heard of such
// a node. The others elect a leader beyond those terms at once.
func TestTermsThatAreFarAhead(t *testing.T) {
	t.Parallel()
	for _, ahead := range []uint64{1, 20, 1 << 20} {
		testutil.Bubble(t, func(t *testing.T) {
			c := boot(t, 3, nil)
			c.produce([16]byte{1}, 0, numbered(0, 10)...)
			c.awaitNext(10)
			far := c.leader()
			rest := c.others(far)
			lagging, complete := rest[0], rest[1]
			_ = lagging.stop()
			c.produce([16]byte{1}, 10, numbered(10, 20)...)
			complete.awaitNext(20)
			_ = complete.stop()
			_ = far.stop()
			s, err := raftstore.Open(raftstore.Options{FS: far.fs, Dir: "data", SegmentBytes: 1 << 20, Logger: hclog.NewNullLogger()})
			require.NoError(t, err)
			require.NoError(t, s.SetUint64([]byte("CurrentTerm"), s.Term()+ahead))
			require.NoError(t, s.Close())

			far.start()
			lagging.start()
			time.Sleep(500 * time.Millisecond) // the lagging node learns of the high term
			_ = far.stop()
			complete.start()
			c.eventually(func() bool { return complete.r.View().IsLeader }, "the two others elect a leader")
			c.close()
		})
	}
}
