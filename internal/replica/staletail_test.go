package replica_test

import (
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
)

// interruptedInstall returns three stopped nodes. The first has the uncommitted entries 3 to 80 of term 4, and was
// killed while it installed a checkpoint at entry 20 of term 3. The parameter split is the index at which one of its
// segments begins. The other nodes have committed entries of term 3 up to lastOf3, and one of term 5.
func interruptedInstall(t *testing.T, split, lastOf3 uint64) (*cluster, []*node) {
	heartbeat := time.Hour
	c := newCluster(t, func(cfg *replica.Config) { cfg.Heartbeat = heartbeat })
	ids, p := []string{nodeID(1), nodeID(2), nodeID(3)}, newFakePeer(c, nodeID(2))
	var nodes []*node
	var in raftstore.Checkpoint
	var state io.ReadCloser
	for i, id := range ids {
		n := c.add(id)
		nodes, p.id = append(nodes, n), ids[(i+1)%3]
		n.start()
		require.NoError(t, n.r.Bootstrap(t.Context(), testCluster, ids))
		n.await("raft runs", func(v replica.View) bool { return v.State == replica.StateFollower })
		send := func(prevTerm, commit uint64, logs []*raft.Log) {
			resp, err := p.appendEntries(id, 5, logs[0].Index-1, prevTerm, commit, logs...)
			require.NoError(t, err)
			require.True(t, resp.Success)
		}
		if i == 0 {
			send(1, 1, append(entries(3, split-1, 4, "stale"), entries(split, split, 5, "cut")...))
			send(4, 1, entries(split, 80, 4, "stale")) // truncates the log, which starts a new segment
		} else {
			send(1, 20, entries(3, 20, 3, "good"))
			n.awaitNext(18)
			require.NoError(t, n.r.Checkpoint())
			var err error
			in, state, err = n.r.Store().OpenCheckpoint(20)
			require.NoError(t, err)
			state = bufferState(t, state)
			send(3, lastOf3+1, append(entries(21, lastOf3, 3, "good"), entries(lastOf3+1, lastOf3+1, 5, "good")...))
		}
		require.NoError(t, n.stop())
	}
	heartbeat = 100 * time.Millisecond

	n, fs := nodes[0], nodes[0].fs
	store, err := raftstore.Open(raftstore.Options{FS: fs, Dir: "data"})
	require.NoError(t, err)
	fs.Record()
	sink := store.NewSink(in, nil)
	_, err = io.Copy(sink, state)
	require.NoError(t, err)
	require.NoError(t, store.Install(sink))
	require.NoError(t, store.Close())
	for op := 0; ; op++ {
		n.fs = fs.KillAt(op)
		if len(files(t, n.fs, "checkpoint")) > 0 {
			return c, nodes
		}
	}
}

// A node that lacks the segments up to its checkpoint mistakes a deposed leader's entries for entries that it received
// after it installed the checkpoint. Those stale entries must never be committed.
func TestAStaleTailThatOutlivesAnInstallIsNeverCommitted(t *testing.T) {
	t.Parallel()
	for name, applyDamage := range map[string]func(*memfs.FS, string) error{
		"intact":   func(*memfs.FS, string) error { return nil },
		"headless": func(fs *memfs.FS, p string) error { return fs.Corrupt(p, 20, 1) },
		"removed":  (*memfs.FS).Remove,
	} {
		for _, split := range []uint64{21, 50} {
			for _, lastOf3 := range []uint64{30, 60, 90} {
				t.Run(fmt.Sprintf("%s from %d, term 3 to %d", name, split, lastOf3), func(t *testing.T) {
					testutil.Bubble(t, func(t *testing.T) {
						c, nodes := interruptedInstall(t, split, lastOf3)
						defer c.close()
						n := nodes[0]
						segments := files(t, n.fs, ".seg")
						require.Len(t, segments, 2)
						require.NoError(t, n.fs.Remove(segments[0]))
						require.NoError(t, applyDamage(n.fs, segments[1]))
						n.start()
						if name != "intact" || split != 21 { // an intact segment header at entry 21 contradicts the checkpoint
							require.EqualValues(t, 80, n.r.Log().Last())
						}
						nodes[1].start()
						nodes[2].start()
						c.produce([16]byte{1}, 0, "later")
						n.awaitNext(lastOf3)
						var want []string
						for i := uint64(21); i <= lastOf3+1; i++ {
							want = append(want, fmt.Sprint("good ", i))
						}
						_, got := n.readLog()
						require.Equal(t, append(want, "later"), got)
					})
				})
			}
		}
	}
}
