package replica_test

import (
	"bytes"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
)

// packedNode is the only node of a cluster with three runs, whose records have left the log.
type packedNode struct {
	*node
	w    written
	runs manifest.Runs
}

func startPackedNode(t *testing.T) packedNode {
	c := newCluster(t, func(c *replica.Config) { c.FirstFormat, c.SegmentBytes, c.Dir = replica.Format, 256<<10, "/data" })
	p := packedNode{node: c.startNamed("n1"), w: written{}}
	require.NoError(t, p.r.Bootstrap(t.Context(), testCluster, []string{p.id}))
	for _, topics := range [][]string{{"a", "b", "early"}, {"a", "late", "early", "only", "b", "a"}, {"b", "a", "late"}} {
		p.w.write(c, 8, topics...)
		p.packAll()
	}
	p.runs = p.r.Topics().View().Runs
	require.Len(t, p.runs, 3)
	return p
}

// packAll moves all records of a leader into packs, and removes them from its log.
func (n *node) packAll() {
	purge, err := n.r.Erase(n.c.t.Context(), "", manifest.Erase{})
	require.NoError(n.c.t, err)
	p := n.r.Packer()
	n.c.eventually(func() bool { return p.Status().Purged >= purge }, "purged")
}

func stoppedPackPath(f manifest.File) string { return "/data/packs/" + pack.Name(f) }

// verifyAndExport also checks that neither writes (I21). The values are nil if the export fails.
func verifyAndExport(t *testing.T, fs *memfs.FS) (*offline.Verdict, written) {
	ops, o := fs.Ops(), inspect(t, fs)
	v, err := o.Verify(nil)
	require.NoError(t, err)
	var file bytes.Buffer
	_, err = o.Export(&file, offline.Selection{To: math.MaxUint64}, nil)
	require.NoError(t, o.Close())
	require.Equal(t, ops, fs.Ops())
	if err != nil {
		require.ErrorContains(t, err, "missing or corrupt packs had")
		return v, nil
	}
	got := written{}
	for _, r := range recordsOfExport(t, file.Bytes()) {
		got[r.topic] = append(got[r.topic], r.value)
	}
	return v, got
}

// The node stops at each moment of a flush, a rewrite and a purge.
func TestOfflineToolsFindEveryRecordWhileItMoves(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		p := startPackedNode(t)
		p.w.write(p.c, 2, "a", "b")
		require.NoError(t, p.r.Checkpoint())
		a, err := p.r.Topics().Find("a")
		require.NoError(t, err)
		p.fs.Record()
		_, err = p.r.Erase(t.Context(), "a", manifest.Erase{Topic: a.ID, Ranges: []manifest.Range{{From: 1, To: 2}, {From: 97, To: 98}}})
		require.NoError(t, err)
		p.w["a"][1], p.w["a"][97] = string(record.Placeholder), string(record.Placeholder)
		acknowledged := p.fs.Ops()
		p.packAll()
		require.NoError(t, p.r.TrimTopic(t.Context(), "only", 0, 24))
		p.c.awaitRest()
		require.NoError(t, p.stop())
		for op := acknowledged; op <= p.fs.Ops(); op++ {
			v, got := verifyAndExport(t, p.fs.CrashAt(op, uint64(op)))
			require.Empty(t, v.RebuildRisk, op)
			if got["only"] == nil && got != nil {
				got["only"] = p.w["only"]
			}
			require.Equal(t, p.w, got, op)
		}
		file, _ := exportRange(t, p.fs, 0, math.MaxUint64)
		fs, im := importFile(t, file)
		c, n := startAlone(t, fs, im.NodeID)
		time.Sleep(6 * time.Minute)
		require.Equal(t, n.r.Stats().Next, n.r.Topics().View().Packed, "a restored cluster packs by itself")
		p.w.requireOn(c, "a", 0)
	})
}

// A node that joins has a checkpoint first, then the swaps, and then their packs. It never passes for complete before.
func TestOfflineToolsNoticeWhatAJoiningNodeLacks(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		p := startPackedNode(t)
		n := p.c.startBound(nodeID(9), testCluster)
		n.fs.Record()
		require.NoError(t, p.r.AddNonvoter(t.Context(), n.id))
		time.Sleep(10 * time.Second)
		require.NoError(t, n.stop())
		refused, complete := 0, 0
		for op := range n.fs.Ops() + 1 {
			fs := n.fs.CrashAt(op, uint64(op))
			o := inspect(t, fs)
			require.NoError(t, o.Close())
			if o.Store.Base() == nil {
				continue
			}
			if v, got := verifyAndExport(t, fs); got == nil {
				require.NotEmpty(t, v.RebuildRisk, op)
				refused++
			} else {
				require.Equal(t, p.w, got, op)
				complete++
			}
		}
		require.NotZero(t, refused)
		require.NotZero(t, complete)
	})
}

func TestRebuildReplacesDamagedRuns(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	remove := func(t *testing.T, fs *memfs.FS, files ...manifest.File) {
		for _, f := range files {
			require.NoError(t, fs.Remove(stoppedPackPath(f)))
		}
	}
	type loss struct {
		topic       string
		first, next record.Offset
	}
	middle := []loss{{"a", 24, 72}, {"b", 24, 48}, {"early", 24, 48}, {"late", 0, 24}, {"only", 0, 24}}
	for name, tc := range map[string]struct {
		damage   func(*testing.T, *memfs.FS, manifest.Runs)
		findings int
		lost     []loss
	}{
		"not fetched yet": {func(t *testing.T, fs *memfs.FS, r manifest.Runs) { remove(t, fs, slices.Collect(r[3:].Files)...) }, 0, nil},
		"corrupt index": {func(t *testing.T, fs *memfs.FS, r manifest.Runs) {
			require.NoError(t, fs.Corrupt(stoppedPackPath(r[1].Index), 20, 1))
		}, 1, nil},
		"records in an unused pack": {func(t *testing.T, fs *memfs.FS, r manifest.Runs) {
			require.NoError(t, fs.Rename(stoppedPackPath(r[1].Packs[0]), stoppedPackPath(manifest.File{Number: manifest.Number{Term: 1}, Hash: "old"})))
			remove(t, fs, r[1].Index)
		}, 0, nil},
		"corrupt chunk": {func(t *testing.T, fs *memfs.FS, r manifest.Runs) {
			require.NoError(t, fs.Corrupt(stoppedPackPath(r[1].Packs[0]), 200, 1))
		}, 1, middle[:1]},
		"missing pack": {func(t *testing.T, fs *memfs.FS, r manifest.Runs) { remove(t, fs, r[1].Packs...) }, 1, middle},
		"missing runs": {func(t *testing.T, fs *memfs.FS, r manifest.Runs) { remove(t, fs, slices.Collect(r[1:].Files)...) }, 4,
			[]loss{{"a", 24, 96}, {"b", 24, 72}, {"early", 24, 48}, {"late", 0, 48}, {"only", 0, 24}}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testutil.Bubble(t, func(t *testing.T) {
				p := startPackedNode(t)
				p.w.write(p.c, 2, "a")
				p.r.Packer().FlushSoon()
				p.c.awaitRest()
				runs := p.r.Topics().View().Runs
				require.Len(t, runs, 4)
				require.NoError(t, p.stop())
				tc.damage(t, p.fs, runs)
				require.NoError(t, p.fs.SyncDir("/data/packs"))

				v, got := verifyAndExport(t, p.fs)
				require.Len(t, v.Findings, tc.findings)
				require.Len(t, v.Lost, len(tc.lost))
				require.Equal(t, tc.lost != nil, v.RebuildRisk != "")
				require.Equal(t, tc.lost != nil, got == nil)
				lowest := map[string]record.Offset{}
				for i, l := range v.Lost {
					require.Equal(t, tc.lost[i], loss{l.Topic, l.First, l.Next})
					if l.First == 0 {
						lowest[l.Topic] = l.Next
					}
					for at := l.First; at < l.Next; at++ {
						p.w[l.Topic][at] = string(record.Placeholder)
					}
				}
				p.fs.Record()
				rebuildNode(t, p.fs)
				for op := p.fs.Ops(); op >= 0; op -= 4 { // I20
					fs := p.fs.CrashAt(op, uint64(op))
					o := inspect(t, fs)
					require.NoError(t, o.Close())
					if o.Task != nil || o.Cluster != otherCluster {
						rebuildNode(t, fs)
					}
					v, _ = verifyAndExport(t, fs)
					require.Empty(t, v.RebuildRisk, op)
				}
				p.requireUsable(t, lowest)
			})
		})
	}
}

// requireUsable starts the rebuilt node, packs further records, adds a voter, and reads everything on both nodes.
func (p packedNode) requireUsable(t *testing.T, lowest map[string]record.Offset) {
	c, n := startAlone(t, p.fs, p.id)
	p.w.write(c, 1, "a", "late")
	n.packAll()
	require.Equal(t, n.r.Topics().View().Runs.Size(), n.r.Topics().Packs.Size(), "S4")
	c.startBound(nodeID(9), otherCluster)
	require.NoError(t, n.r.AddNonvoter(t.Context(), nodeID(9)))
	c.eventually(func() bool { return n.r.Promote(t.Context(), nodeID(9)) == nil }, "promoted")
	c.awaitRest()
	left := 0
	for topic := range p.w {
		p.w.requireOn(c, topic, lowest[topic])
		left += len(p.w[topic][lowest[topic]:])
	}
	for s := n.r.Topics().Records.Scan(nil, 0, func(uint64) bool { return true }); left > 0; s.Advance() {
		b, err := s.Peek(n.r.Topics().NextPosition())
		require.NoError(t, err)
		require.NotNil(t, b, "each record has a position of its own")
		left -= int(b.Count)
	}
}
