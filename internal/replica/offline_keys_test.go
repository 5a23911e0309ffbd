package replica_test

import (
	"bytes"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/vfs"
)

// startCompactedNode returns a node whose log still has the records of its three runs. Topic k begins and ends in a hole.
func startCompactedNode(t *testing.T) (*node, histories) {
	c := newCluster(t, func(c *replica.Config) { c.FirstFormat, c.SegmentBytes, c.Dir = replica.Format, 256<<10, "/data" })
	n := c.startNamed("n1")
	require.NoError(t, n.r.Bootstrap(t.Context(), testCluster, []string{n.id}))
	require.NoError(t, c.leader().r.CreateTopic(t.Context(), "k", record.TopicConfig{Keys: record.KeysHistory, TombstoneAge: time.Second}, 0))
	for _, run := range []string{"x=v a=v x=v b=v", "x=v a=v c=v x=v", "b=v x="} {
		for write := range strings.FieldsSeq(run) {
			key, value, _ := strings.Cut(write, "=")
			_, err := c.appendGroup(keyedPart("k", key, value, nil))
			require.NoError(t, err)
		}
		n.r.Packer().FlushSoon()
		time.Sleep(time.Second)
	}
	c.eventually(func() bool { return slices.Equal(n.storedOffsets("k"), []record.Offset{1, 3, 5, 6, 8}) }, "compaction")
	c.awaitRest()
	return n, histories{"a": {1, 5}, "b": {3, 8}, "c": {6}, "x": nil}
}

// requireServedFrom starts a node, and checks reads, conditions and the horizon.
func (h histories) requireServedFrom(t *testing.T, fs *memfs.FS, id string) {
	c, n := startAlone(t, fs, id)
	h.requireOn(c, "k")
	topic, err := n.r.Topics().Find("k")
	require.NoError(t, err)
	require.Equal(t, []record.Offset{10, 10, 10}, []record.Offset{topic.Next, topic.Keys.Clean, topic.Keys.Horizon})
	n.storedOffsets("k")
	for key := range h {
		_, err := c.appendGroup(keyedPart("k", key, "v", h.condition(key)))
		require.NoError(t, err)
	}
}

func TestOfflineToolsTellCompactionFromLoss(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		isInLog bool
		damage  func(*memfs.FS, manifest.Runs) error
		finding string
		isLost  bool
	}{
		"intact":           {damage: func(*memfs.FS, manifest.Runs) error { return nil }},
		"missing key file": {damage: func(fs *memfs.FS, r manifest.Runs) error { return fs.Remove(stoppedPackPath(r[0].Keys)) }},
		"corrupt key file": {finding: "key file", damage: func(fs *memfs.FS, r manifest.Runs) error { return fs.Corrupt(stoppedPackPath(r[0].Keys), 5, 1) }},
		"corrupt index":    {finding: "pack", damage: func(fs *memfs.FS, r manifest.Runs) error { return fs.Corrupt(stoppedPackPath(r[1].Index), 20, 1) }},
		"pack in the log":  {isInLog: true, damage: func(fs *memfs.FS, r manifest.Runs) error { return fs.Remove(stoppedPackPath(r[1].Packs[0])) }},
		"lost pack":        {finding: "pack", isLost: true, damage: func(fs *memfs.FS, r manifest.Runs) error { return fs.Remove(stoppedPackPath(r[1].Packs[0])) }},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				n, h := startCompactedNode(t)
				if !tc.isInLog {
					n.packAll()
				}
				runs := n.r.Topics().View().Runs
				require.NoError(t, n.stop())
				require.NoError(t, tc.damage(n.fs, runs))
				o := inspect(t, n.fs)
				v, err := o.Verify(nil)
				require.NoError(t, err)
				var kinds string
				for _, f := range v.Findings {
					kinds += string(f.Kind)
				}
				require.Equal(t, tc.finding, kinds)
				var file bytes.Buffer
				x, err := o.Export(&file, offline.Selection{To: math.MaxUint64}, nil)
				require.NoError(t, o.Close())
				if tc.isLost {
					require.ErrorContains(t, err, "the records [5, 7)")
					require.Contains(t, v.RebuildRisk, "an older value")
					h["a"], h["c"] = h["a"][:1], nil
				} else {
					require.NoError(t, err)
					require.Empty(t, v.RebuildRisk)
					fs, made := importFile(t, file.Bytes())
					require.Equal(t, []uint64{5, 5}, []uint64{x.Records, made.Records})
					h.requireServedFrom(t, fs, made.NodeID)
				}
				rebuildNode(t, n.fs)
				h.requireServedFrom(t, n.fs, n.id)
			})
		})
	}
}

func TestAnExportKeepsErasedKeysAndMayBeginAndEndInHoles(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		n, _ := startCompactedNode(t)
		_, err := n.r.Erase(t.Context(), "k", manifest.Erase{Ranges: []manifest.Range{{From: 5, To: 6}}})
		require.NoError(t, err)
		require.NoError(t, n.stop())
		var file bytes.Buffer
		_, err = inspect(t, n.fs).Export(&file, offline.Selection{Topic: "k", From: 2, To: 8}, nil)
		require.NoError(t, err)
		fs, made := importFile(t, file.Bytes())
		c, _ := startAlone(t, fs, made.NodeID)
		histories{"a": {5}, "b": {3}, "c": {6}}.requireOn(c, "k")
	})
}

func TestARebuildFromAReplacedPackWarnsOfDeletedKeys(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		n, _ := startCompactedNode(t)
		replaced := n.r.Topics().View().Runs[1].Packs[0]
		data := n.packContents(replaced)
		_, err := n.c.appendGroup(keyedPart("k", "c", "", nil))
		require.NoError(t, err)
		n.packAll()
		n.c.eventually(func() bool { return slices.Equal(n.storedOffsets("k"), []record.Offset{1, 3, 5, 8}) }, "compaction")
		current := n.r.Topics().View().Runs[1].Packs[0]
		require.NoError(t, n.stop())
		require.NoError(t, n.fs.Remove(stoppedPackPath(current)))
		require.NoError(t, vfs.WriteFileAtomic(n.fs, stoppedPackPath(replaced), data))
		v, err := inspect(t, n.fs).Verify(nil)
		require.NoError(t, err)
		require.Contains(t, v.RebuildRisk, "older packs stand in")
	})
}
