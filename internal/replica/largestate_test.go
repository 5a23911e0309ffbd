package replica_test

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/pkg/vfs"
)

const largeIndex = 36_000

// largeState is a state of more than raftstore.SmallBytes, at the entry largeIndex of term 1.
var largeState = sync.OnceValues(func() ([]byte, uint64) {
	m := machine.NewAt(testCluster, 2, 1, 0)
	data := entry.SetFormat(replica.Format, entry.Limits{Max: largeIndex, Cursors: 1, PerMinute: largeIndex})
	for m.Applied < largeIndex {
		if _, err := m.Apply(m.Applied+1, 1, false, data, new(machine.Result)); err != nil {
			panic(err)
		}
		data = entry.ChangeTopic(entry.TopicChange{Op: entry.Create, Name: fmt.Sprintf("t%0120d", m.Applied)})
	}
	return m.Encode(), m.Bytes
})

// bootLarge starts a cluster of one node, whose log starts at largeState.
func (c *cluster) bootLarge() *node {
	n := c.node(c.boot(1)[0])
	config := c.leader().r.Raft().GetConfiguration().Configuration()
	require.NoError(c.t, n.stop())
	store, err := raftstore.Open(raftstore.Options{FS: n.fs, Dir: "data", SegmentBytes: 1 << 20})
	require.NoError(c.t, err)
	state, logBytes := largeState()
	require.Greater(c.t, len(state), raftstore.SmallBytes)
	in := store.NewSink(raftstore.Checkpoint{Index: largeIndex, Term: 1, Bytes: logBytes, Config: config, ConfigIndex: 1}, nil)
	_, err = in.Write(state)
	require.NoError(c.t, err)
	require.NoError(c.t, store.Install(in))
	require.NoError(c.t, store.Close())
	n.start()
	return c.leader()
}

func (n *node) checkpointNames() []string {
	names, err := n.fs.List("data/checkpoints")
	require.NoError(n.c.t, err)
	return names
}

// tamperedConn calls tamper once, with the write that takes it past 4.25 MiB.
type tamperedConn struct {
	net.Conn
	sent   int
	tamper func(net.Conn, []byte)
}

func (c *tamperedConn) Write(b []byte) (int, error) {
	c.sent += len(b)
	if c.sent > 17<<18 && c.tamper != nil {
		b = slices.Clone(b)
		c.tamper(c.Conn, b)
		c.tamper = nil
	}
	return c.Conn.Write(b)
}

func TestAFollowerInstallsAndRepairsALargeState(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := newCluster(t, nil)
		var transfers atomic.Int32
		c.wrap = func(_, _ string, conn net.Conn) net.Conn {
			return &tamperedConn{Conn: conn, tamper: func(conn net.Conn, b []byte) {
				switch transfers.Add(1) {
				case 1:
					_ = conn.Close()
				case 2:
					b[0] ^= 1
				}
			}}
		}
		leader := c.bootLarge()
		c.produce([16]byte{1}, 0, numbered(0, 10)...)
		n := c.startBound(nodeID(2), testCluster)
		require.NoError(t, leader.r.Raft().AddNonvoter(raft.ServerID(n.id), raft.ServerAddress(n.id), 0, 0).Error())
		c.requireNumbered(10)
		require.EqualValues(t, 3, transfers.Load(), "one is cut, one is corrupt, and one is installed")
		require.Equal(t, leader.checkpointNames(), n.checkpointNames())

		require.NoError(t, n.stop())
		for _, name := range n.checkpointNames() {
			require.NoError(t, n.fs.Corrupt("data/checkpoints/"+name, raftstore.SmallBytes, 1))
		}
		n.start()
		n.awaitRepair()
		c.produce([16]byte{1}, 10, numbered(0, 20)[10:]...)
		c.requireNumbered(20)
		c.awaitEqual()
		require.Equal(t, leader.checkpointNames(), n.checkpointNames())

		require.NoError(t, n.r.Checkpoint())
		require.NoError(t, n.stop())
		id, err := offline.ReadIdentity(n.fs, "data")
		require.NoError(t, err)
		require.Equal(t, testCluster, id.Cluster)
		o, err := offline.Open(n.fs, ".", "data")
		require.NoError(t, err)
		defer o.Close()
		v, err := o.Verify(nil)
		require.NoError(t, err)
		require.Empty(t, v.Findings)
		state, err := o.State(v.Next.Commit)
		require.NoError(t, err)
		require.Equal(t, replica.Format, state.Format)
		require.Contains(t, state.Tables, offline.Table{Name: "topics", Rows: largeIndex - 2})
	})
}

func TestACorruptTransferDropsNoData(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		_, n, p := bootFollower(t)
		_, err := p.appendEntries(n.id, 3, 2, 1, 5, entries(3, 5, 3, "kept")...)
		require.NoError(t, err)
		state, _ := largeState()
		flipped := slices.Clone(state)
		flipped[len(state)/2] ^= 1
		for cause, sent := range map[string][]byte{"wrong checksum": flipped, "truncated": state[:len(state)-1]} {
			_, err = p.install(n.id, 3, &raft.SnapshotMeta{Index: largeIndex}, 3, sent)
			require.ErrorContains(t, err, cause)
			require.EqualValues(t, 5, n.r.Log().Last())
			require.Empty(t, n.checkpointNames())
		}
	})
}

func TestALargeCheckpointWaitsForTheLogToGrow(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := newCluster(t, func(cfg *replica.Config) { cfg.CheckpointEntries = 2 })
		n := c.bootLarge()
		size, seq := int(n.r.Store().StateBytes()), uint64(0)
		// isTakenAfter appends about that many quarters of the state's size.
		isTakenAfter := func(quarters int) bool {
			before := slices.Max(n.checkpointNames())
			for range 2 * quarters {
				c.produce([16]byte{1}, seq, strings.Repeat("x", size/8))
				seq++
				time.Sleep(2 * time.Second)
			}
			return slices.Max(n.checkpointNames()) > before+".copy"
		}
		require.False(t, isTakenAfter(15))
		require.True(t, isTakenAfter(1))
		n.r.Retain(replica.Retain{Age: time.Second})
		require.False(t, isTakenAfter(3), "it would free less than it takes")
		require.True(t, isTakenAfter(2))
		ballast, err := vfs.ReadFile(n.fs, "data/ballast")
		require.NoError(t, err)
		require.Greater(t, len(ballast), size)
	})
}

func TestACorruptMachinePublishesNoCheckpoint(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		n := newCluster(t, nil).bootLarge()
		before := n.checkpointNames()
		require.ErrorAs(t, n.r.CheckpointCorruptState(), new(*replica.FatalError))
		synctest.Wait()
		require.ErrorIs(t, n.stop(), machine.ErrCorrupt)
		require.Equal(t, before, n.checkpointNames())
	})
}

// bufferState reads and closes a checkpoint's state, and returns a reader that can be compared.
func bufferState(t require.TestingT, state io.ReadCloser) io.ReadCloser {
	defer state.Close()
	b, err := io.ReadAll(state)
	require.NoError(t, err)
	return io.NopCloser(bytes.NewReader(b))
}
