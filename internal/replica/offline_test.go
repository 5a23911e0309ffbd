package replica_test

import (
	"fmt"
	"math/rand/v2"
	"path"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

// startNamed starts a new node whose id is stored in its home, /, as offline commands expect.
func (c *cluster) startNamed(name string) *node {
	fs := memfs.New()
	id, err := datadir.LoadNodeID(fs, "/", name)
	require.NoError(c.t, err)
	n := c.add(id)
	n.fs = fs
	n.start()
	return n
}

// stoppedNode returns the filesystem and id of a stopped node with every kind of data: several segments and
// checkpoints, a start that has moved, producers and keys. Its directory is /data, and its home is /.
func stoppedNode(t testing.TB) (*memfs.FS, string) {
	c := newCluster(t, func(cfg *replica.Config) {
		cfg.SegmentBytes, cfg.CheckpointEntries, cfg.Dir = 4096, 16, "/data"
	})
	n := c.startNamed("n1")
	fs, id := n.fs, n.id
	require.NoError(t, n.r.Bootstrap(t.Context(), testCluster, []string{id}))
	seq := uint64(0)
	produce := func(count int) {
		for range count {
			c.produce([16]byte{7}, seq, fmt.Sprintf("record %d", seq), strings.Repeat("x", int(seq%100)))
			seq += 2
		}
	}
	produce(15)
	require.NoError(t, n.r.Checkpoint()) // a checkpoint below the lowest position set later; others are automatic
	produce(25)
	require.NoError(t, n.r.Checkpoint())
	produce(40)
	require.NoError(t, n.r.SetLowest(t.Context(), 70))
	c.eventually(func() bool { return n.r.Stats().FirstIndex > 1 }, "the start moves")
	produce(30)
	require.NoError(t, n.stop())
	return fs, id
}

func inspect(t testing.TB, fs vfs.FS) *offline.Node {
	o, err := offline.Open(fs, "/", "data")
	require.NoError(t, err)
	return o
}

// I21: inspecting a stopped node shows its data and changes none of it.
func TestOfflineListsTheDataAndChangesNothing(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		fs, id := stoppedNode(t)
		ops := fs.Ops()
		o := inspect(t, fs)
		require.Equal(t, testCluster, o.Cluster)
		require.NoError(t, o.Close())
		o = inspect(t, fs)
		v, err := o.Verify(nil)
		require.NoError(t, err)
		require.Empty(t, v.Findings)
		require.NoError(t, v.Next.Refused)
		require.Equal(t, id, o.NodeID)
		require.Equal(t, record.Position(220), v.Next.Next)
		require.Positive(t, v.Next.Lowest)
		require.Equal(t, v.Next.Last, v.Next.Commit, "the offset index shows that all entries are committed")
		require.Equal(t, v.Next.Last-v.Next.First+1, v.Entries)
		require.GreaterOrEqual(t, len(o.Store.Checkpoints), 4)
		require.Greater(t, len(o.Store.Log.Segments), 2)
		require.NoError(t, o.Close())
		require.Equal(t, ops, fs.Ops(), "inspection writes nothing")
	})
}

// Error messages tell operators to write the id files themselves.
func TestEditedIDFilesServeNodesAndOfflineCommands(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		fs, id := stoppedNode(t)
		for name, save := range map[string]func(string) string{
			"no line ending":  func(s string) string { return s },
			"CRLF":            func(s string) string { return s + " \r\n" },
			"byte-order mark": func(s string) string { return "\ufeff" + s + "\n" },
			"UTF-16":          func(s string) string { return "\xff\xfe" + strings.Join(strings.Split(s+"\r\n", ""), "\x00") + "\x00" },
		} {
			require.NoError(t, vfs.WriteFileAtomic(fs, "/"+datadir.NodeIDFile, []byte(save(strings.TrimPrefix(id, "n1.")))))
			require.NoError(t, vfs.WriteFileAtomic(fs, "/data/"+datadir.ClusterIDFile, []byte(save(testCluster))))
			loaded, err := datadir.LoadNodeID(fs, "/", "n1")
			require.NoError(t, err, name)
			require.Equal(t, id, loaded, name)

			o := inspect(t, fs)
			v, err := o.Verify(nil)
			require.NoError(t, err, name)
			require.Empty(t, v.Findings, name)
			require.Equal(t, []string{id, testCluster}, []string{o.NodeID, o.Cluster}, name)
			require.NoError(t, o.Close())
		}
	})
}

// Verify finds any flipped bit in a data directory.
func TestVerifyFindsEveryFlippedBit(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		fs, _ := stoppedNode(t)
		rng := rand.New(rand.NewPCG(1, 2))
		gone := map[string]bool{} // the next start removes them
		o := inspect(t, fs)
		for _, s := range o.Store.Log.Segments {
			gone[s.File] = s.State == commitlog.SegmentBelow
		}
		require.NoError(t, o.Close())
		var flips, missed int
		for _, dir := range []string{"/", "/data", "/data/log", "/data/checkpoints"} {
			names, err := fs.List(dir)
			require.NoError(t, err)
			for _, name := range names {
				p := path.Join(dir, name)
				info, err := fs.Stat(p)
				require.NoError(t, err)
				if info.IsDir || gone[name] || strings.HasSuffix(name, ".free") || name == "ballast" {
					continue
				}
				for at := range info.Size {
					if info.Size > 200 && rng.Int64N(info.Size) > 200 {
						continue
					}
					mask := byte(1) << rng.IntN(8)
					require.NoError(t, fs.Corrupt(p, at, mask))
					o := inspect(t, fs)
					v, err := o.Verify(nil)
					require.NoError(t, err)
					if len(v.Findings) == 0 {
						missed++
						require.Less(t, missed, 10)
						t.Errorf("bit %#x of byte %d of %s was not found", mask, at, p)
					}
					require.NoError(t, o.Close())
					require.NoError(t, fs.Corrupt(p, at, mask))
					flips++
				}
			}
		}
		t.Logf("%d flipped bits, %d missed", flips, missed)
		require.Greater(t, flips, 1500)
	})
}

// A node refuses to start on such a file, even if the excess is only spaces.
func TestInspectionReportsAnOversizedIDFile(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		fs, _, _ := survivor(t)
		for _, name := range []string{"/node-id", "/data/cluster-id"} {
			id, err := vfs.ReadFile(fs, name)
			require.NoError(t, err)
			require.NoError(t, vfs.WriteFileAtomic(fs, name, fmt.Appendf(nil, "%-5000s", id)))
		}
		o := inspect(t, fs)
		require.Equal(t, []commitlog.Finding{
			{Kind: offline.FindCluster, Path: "/data/cluster-id", What: "5000 bytes exceed the limit of 4096"},
			{Kind: offline.FindNode, Path: "/node-id", What: "5000 bytes exceed the limit of 4096"},
		}, o.Findings())
		require.NoError(t, o.Close())
	})
}
