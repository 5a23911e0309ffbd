package replica_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
)

// fakePeer is a peer whose RPCs a test writes by hand, speaking the real wire
// protocol through the real preface.
type fakePeer struct {
	t         testing.TB
	c         *cluster
	id        string
	net       *raft.NetworkTransport
	closed    chan struct{}
	clusterID string // the cluster that it claims to belong to; "": the test's

	mu    sync.Mutex
	conns []net.Conn // dialled; guarded by mu
}

func newFakePeer(c *cluster, id string) *fakePeer {
	p := &fakePeer{t: c.t, c: c, id: id, closed: make(chan struct{})}
	p.net = raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: p, MaxRPCsInFlight: 1, Timeout: 20 * time.Second, Logger: hclog.NewNullLogger(),
	})
	c.t.Cleanup(p.stop)
	return p
}

func (p *fakePeer) stop() {
	require.NoError(p.t, p.net.Close())
	close(p.closed)
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.conns {
		_ = c.Close()
	}
}

func (p *fakePeer) Accept() (net.Conn, error) { <-p.closed; return nil, net.ErrClosed }
func (p *fakePeer) Close() error              { return nil }
func (p *fakePeer) Addr() net.Addr            { return &net.TCPAddr{} }

func (p *fakePeer) Dial(to raft.ServerAddress, _ time.Duration) (net.Conn, error) {
	conn, err := p.c.dial(p.id, string(to))
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	p.conns = append(p.conns, conn)
	p.mu.Unlock()
	uuid := testCluster
	if p.clusterID != "" {
		uuid = p.clusterID
	}
	_, err = conn.Write(replica.Preface(uuid, p.id, string(to)))
	return conn, err
}

func (p *fakePeer) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: 3, ID: []byte(p.id), Addr: []byte(p.id)}
}

func (p *fakePeer) appendEntries(to string, term, prev, prevTerm, commit uint64, entries ...*raft.Log) (raft.AppendEntriesResponse, error) {
	req := &raft.AppendEntriesRequest{RPCHeader: p.header(), Term: term, PrevLogEntry: prev, PrevLogTerm: prevTerm,
		LeaderCommitIndex: commit, Entries: entries}
	var resp raft.AppendEntriesResponse
	err := p.net.AppendEntries(raft.ServerID(to), raft.ServerAddress(to), req, &resp)
	return resp, err
}

// entries returns data entries of one record each.
func entries(from, to, term uint64, msg string) (out []*raft.Log) {
	for i := from; i <= to; i++ {
		out = append(out, &raft.Log{Index: i, Term: term, Type: raft.LogCommand, Data: dataEntry(fmt.Sprintf("%s %d", msg, i))})
	}
	return out
}

// dataEntry is the payload of an entry with one anonymous record, built by hand.
func dataEntry(msg string) []byte {
	records := replica.Framed(msg)
	b := append([]byte{1, 1}, make([]byte, 36)...)
	b = append(b, 1, 0, 0, 0, 0)
	b = append(b, make([]byte, 8)...)
	b = append(b, byte(len(records)), 0, 0, 0)
	return append(b, records...)
}

// bootFollower returns one bootstrapped node, and a puppet for one of its two peers. The node never becomes leader,
// because its election timeout is longer than any test. It has two entries of term 1: the configuration and the format.
func bootFollower(t testing.TB) (*cluster, *node, *fakePeer) {
	c := newCluster(t, func(cfg *replica.Config) { cfg.Heartbeat = time.Hour })
	n := c.add(nodeID(1))
	n.start()
	require.NoError(t, n.r.Bootstrap(context.Background(), testCluster, []string{nodeID(1), nodeID(2), nodeID(3)}))
	n.await("raft runs", func(v replica.View) bool { return v.State == replica.StateFollower })
	return c, n, newFakePeer(c, nodeID(2))
}

// readLog is read for a node whose log a puppet has started above retained records.
func (n *node) readLog() (lowest uint64, msgs []string) {
	lowest, msgs, err := readRetained(n.c.t, n.r, n.r.Log().Lowest(), math.MaxInt)
	require.NoError(n.c.t, err)
	return lowest, msgs
}

// I6: a follower commits only what the leader's RPC verified. Without the clamp
// it applies the stale entries of an older leader.
func TestCommitIsClamped(t *testing.T) {
	t.Parallel()
	_, n, p := bootFollower(t)
	resp, err := p.appendEntries(n.id, 2, 2, 1, 2, entries(3, 10, 2, "stale")...)
	require.NoError(t, err)
	require.True(t, resp.Success)
	resp, err = p.appendEntries(n.id, 3, 4, 2, 10) // entries 5 to 10 differ on the new leader
	require.NoError(t, err)
	require.True(t, resp.Success)
	n.awaitNext(2)
	require.Equal(t, uint64(4), n.r.Stats().CommitIndex)
	resp, err = p.appendEntries(n.id, 3, 4, 2, 10, entries(5, 10, 3, "good")...)
	require.NoError(t, err)
	require.True(t, resp.Success)
	n.awaitNext(8)
	_, msgs := n.read()
	require.Equal(t, []string{"stale 3", "stale 4", "good 5", "good 6", "good 7", "good 8", "good 9", "good 10"}, msgs)
}

// checkpointOf appends k records to a separate cluster, and returns a checkpoint that covers them.
func checkpointOf(t testing.TB, k int) (*raft.SnapshotMeta, []byte) {
	c := boot(t, 1, nil)
	for i := range k {
		c.produce([16]byte{9}, uint64(i), fmt.Sprintf("record %d", i))
	}
	n := c.node(nodeID(1))
	require.NoError(t, n.r.Checkpoint())
	snaps := n.r.Store().Snapshots()
	metas, err := snaps.List()
	require.NoError(t, err)
	meta, r, err := snaps.Open(metas[0].ID)
	require.NoError(t, err)
	state, err := io.ReadAll(r)
	require.NoError(t, err)
	return meta, state
}

func (p *fakePeer) install(to string, term uint64, meta *raft.SnapshotMeta, metaTerm uint64, state []byte) (raft.InstallSnapshotResponse, error) {
	config := raft.Configuration{}
	for i := range 3 {
		config.Servers = append(config.Servers, raft.Server{ID: raft.ServerID(nodeID(i + 1)), Address: raft.ServerAddress(nodeID(i + 1))})
	}
	req := &raft.InstallSnapshotRequest{RPCHeader: p.header(), SnapshotVersion: 1, Term: term,
		LastLogIndex: meta.Index, LastLogTerm: metaTerm, Size: int64(len(state)),
		Configuration: raft.EncodeConfiguration(config), ConfigurationIndex: 1}
	var resp raft.InstallSnapshotResponse
	err := p.net.InstallSnapshot(raft.ServerID(to), raft.ServerAddress(to), req, &resp, bytes.NewReader(state))
	return resp, err
}

// I7: if a follower's log conflicts with the leader's checkpoint and reaches beyond it, the follower empties its log
// and continues. If Raft handles the install by itself, the follower never makes progress.
func TestInstallOverALongerDivergentLog(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		meta, state := checkpointOf(t, 5)
		c, n, p := bootFollower(t)
		last := meta.Index + 10
		resp, err := p.appendEntries(n.id, 3, 2, 1, 2, entries(3, last, 3, "stale")...)
		require.NoError(t, err)
		require.True(t, resp.Success)
		// The transport leaves the response to Raft if the term is below or above the follower's.
		install, err := p.install(n.id, 2, meta, 4, state)
		require.NoError(t, err)
		require.False(t, install.Success)
		_, err = p.install(n.id, 9, meta, 4, state)
		require.Error(t, err)
		_, err = p.appendEntries(n.id, 4, 0, 0, 0)
		require.NoError(t, err)

		install, err = p.install(n.id, 4, meta, 4, state)
		require.Error(t, err, "no answer while the checkpoint is installed")
		c.eventually(func() bool { return n.r.Log().Start().Index == meta.Index && n.r.Raft() != nil }, "installed")
		install, err = p.install(n.id, 4, meta, 4, state)
		require.NoError(t, err)
		require.True(t, install.Success)
		resp, err = p.appendEntries(n.id, 4, meta.Index, 4, meta.Index+2, entries(meta.Index+1, meta.Index+2, 4, "new")...)
		require.NoError(t, err)
		require.True(t, resp.Success)
		n.awaitNext(7)
		lowest, msgs := n.readLog()
		require.Equal(t, uint64(5), lowest)
		require.Equal(t, []string{fmt.Sprint("new ", meta.Index+1), fmt.Sprint("new ", meta.Index+2)}, msgs)

		// A checkpoint at or below the start of the node's log counts as already installed.
		install, err = p.install(n.id, 4, meta, 4, state)
		require.NoError(t, err)
		require.True(t, install.Success)
		require.Equal(t, meta.Index, n.r.Log().Start().Index)

		require.NoError(t, n.stop())
		n.start()
		require.Equal(t, meta.Index, n.r.Log().Start().Index)
	})
}

// I7: a checkpoint that contradicts what this node knows as committed stops it.
func TestInstallAgainstTheCommitIndexIsFatal(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		meta, state := checkpointOf(t, 5)
		_, n, p := bootFollower(t)
		last := meta.Index + 5
		_, err := p.appendEntries(n.id, 3, 2, 1, last, entries(3, last, 3, "committed")...)
		require.NoError(t, err)
		n.awaitNext(last - 2)
		_, err = p.appendEntries(n.id, 4, 0, 0, 0)
		require.NoError(t, err)
		_, err = p.install(n.id, 4, meta, 4, state)
		require.Error(t, err)
		var fatal *replica.FatalError
		require.ErrorAs(t, <-n.ended, &fatal)
		require.NoError(t, n.r.Close())
		n.r = nil
	})
}

// I8: if an AppendEntries begins below the start of the log, the follower takes the entries from the start on.
// Without the rule it refuses them, and the leader sends its checkpoint for ever.
func TestAppendBelowTheStart(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		meta, state := checkpointOf(t, 5)
		c, n, p := bootFollower(t)
		_, err := p.appendEntries(n.id, 4, 0, 0, 0)
		require.NoError(t, err)
		_, err = p.install(n.id, 4, meta, 4, state)
		require.Error(t, err)
		c.eventually(func() bool { return n.r.Log().Start().Index == meta.Index && n.r.Raft() != nil }, "installed")
		for _, prev := range []uint64{0, 1, meta.Index - 1} {
			es := entries(prev+1, meta.Index+2, 4, "entry")
			resp, err := p.appendEntries(n.id, 4, prev, min(prev, 1), meta.Index+2, es...)
			require.NoError(t, err)
			require.True(t, resp.Success, "from %d on, over a log that starts after %d", prev, meta.Index)
		}
		resp, err := p.appendEntries(n.id, 4, 1, 1, meta.Index)
		require.NoError(t, err)
		require.True(t, resp.Success)
	})
}

// I11: an RPC that does not come from the connection's node is refused.
func TestHeadersMustNameThePeer(t *testing.T) {
	t.Parallel()
	_, n, p := bootFollower(t)
	for name, hdr := range map[string]raft.RPCHeader{
		"another id":      {ProtocolVersion: 3, ID: []byte(nodeID(3)), Addr: []byte(p.id)},
		"another address": {ProtocolVersion: 3, ID: []byte(p.id), Addr: []byte(nodeID(3))},
		"none":            {ProtocolVersion: 3},
	} {
		var resp raft.AppendEntriesResponse
		err := p.net.AppendEntries(raft.ServerID(n.id), raft.ServerAddress(n.id),
			&raft.AppendEntriesRequest{RPCHeader: hdr, Term: 99}, &resp)
		require.ErrorContains(t, err, "claims to come from", name)
		var vote raft.RequestVoteResponse
		err = p.net.RequestVote(raft.ServerID(n.id), raft.ServerAddress(n.id),
			&raft.RequestVoteRequest{RPCHeader: hdr, Term: 99}, &vote)
		require.ErrorContains(t, err, "claims to come from", name)
	}
	require.Equal(t, uint64(1), n.r.Stats().Term)
}

// Entries never reach the store if they are out of sequence, or carry data that logd never writes.
func TestMalformedAppendEntries(t *testing.T) {
	t.Parallel()
	_, n, p := bootFollower(t)
	gap := append(entries(3, 3, 2, "a"), entries(5, 5, 2, "b")...)
	_, err := p.appendEntries(n.id, 2, 2, 1, 5, gap...)
	require.ErrorContains(t, err, "do not follow")
	ext := entries(3, 3, 2, "a")
	ext[0].Extensions = []byte{1}
	_, err = p.appendEntries(n.id, 2, 2, 1, 3, ext...)
	require.ErrorContains(t, err, "extensions")
	for _, typ := range []raft.LogType{raft.LogConfiguration, raft.LogAddPeerDeprecated, 200} {
		garbage := entries(3, 3, 2, "a")
		garbage[0].Type, garbage[0].Data = typ, []byte{0xff, 0xff}
		_, err = p.appendEntries(n.id, 2, 2, 1, 3, garbage...) // Raft would panic on the first two
		require.ErrorContains(t, err, "entry 3", "type %d", typ)
	}
	require.Equal(t, uint64(2), n.r.Log().Last())
}

// I11: the preface's refusals.
func TestPrefaceRefusals(t *testing.T) {
	t.Parallel()
	c, n, _ := bootFollower(t)
	clusterID := "11111111-0000-4000-8000-000000000000"
	for name, tc := range map[string]struct {
		pre  []byte
		cert string
	}{
		"another cluster":              {replica.Preface(clusterID, nodeID(2), n.id), "n2"},
		"no cluster":                   {replica.Preface("", nodeID(2), n.id), "n2"},
		"for another node":             {replica.Preface(testCluster, nodeID(2), nodeID(3)), "n2"},
		"for the node's former id":     {replica.Preface(testCluster, nodeID(2), "n1.ffffffff"), "n2"},
		"another node's certificate":   {replica.Preface(testCluster, nodeID(2), n.id), "n3"},
		"certificate name is a prefix": {replica.Preface(testCluster, "n2.x.00000002", n.id), "n2"},
		"from itself":                  {replica.Preface(testCluster, n.id, n.id), "n1"},
		"no id":                        {replica.Preface(testCluster, "n2", n.id), "n2"},
		"garbage":                      {bytes.Repeat([]byte{0xff}, 64), "n2"},
		"cut short":                    {replica.Preface(testCluster, nodeID(2), n.id)[:20], "n2"},
	} {
		t.Run(name, func(t *testing.T) {
			near, far := net.Pipe()
			defer near.Close()
			c.mu.Lock()
			n.r.Accept(far, tc.cert)
			c.mu.Unlock()
			require.NoError(t, near.SetDeadline(time.Now().Add(testTimeout)))
			_, _ = near.Write(tc.pre) // the node may refuse the preface before it has read all of it
			_, err := near.Read(make([]byte, 1))
			require.ErrorIs(t, err, io.EOF)
		})
	}
	t.Run("a node in no cluster refuses connections", func(t *testing.T) {
		fresh := c.add(nodeID(4))
		fresh.start()
		near, far := net.Pipe()
		fresh.r.Accept(far, "n2")
		_, err := near.Read(make([]byte, 1))
		require.ErrorIs(t, err, io.EOF)
		require.NoError(t, near.Close())
	})
}

// A node accepts calls from a leader that its configuration does not name.
func TestALeaderOutsideTheConfigurationIsAccepted(t *testing.T) {
	t.Parallel()
	c, n, _ := bootFollower(t)
	p := newFakePeer(c, "stranger.0000000a")
	resp, err := p.appendEntries(n.id, 7, 2, 1, 3, entries(3, 3, 7, "a")...)
	require.NoError(t, err)
	require.True(t, resp.Success)
	n.awaitNext(1)
}
