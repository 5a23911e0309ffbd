package replica_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/export"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

const otherCluster = "11111111-0000-4000-8000-000000000001"

// survivor stops a cluster of three, and returns the disk, id and records of one node.
func survivor(t testing.TB) (fs *memfs.FS, id string, want []string) {
	c := newCluster(t, func(cfg *replica.Config) {
		cfg.SegmentBytes, cfg.CheckpointEntries, cfg.Dir = 4096, 16, "/data"
	})
	var ids []string
	for i := range 3 {
		ids = append(ids, c.startNamed(fmt.Sprintf("n%d", i+1)).id)
	}
	c.bootstrap(ids)
	for i := range 40 {
		c.produce([16]byte{1}, uint64(i*3), numbered(i*3, i*3+3)...)
	}
	c.awaitNext(120)
	for _, id := range ids {
		require.NoError(t, c.node(id).stop())
	}
	return c.node(ids[2]).fs, ids[2], numbered(0, 120)
}

// startAlone starts one node over fs and waits until it leads.
func startAlone(t testing.TB, fs *memfs.FS, id string) (*cluster, *node) {
	c := newCluster(t, func(cfg *replica.Config) { cfg.Dir = "/data" })
	n := c.add(id)
	n.fs = fs
	n.start()
	require.Equal(t, n.id, c.leader().id)
	return c, n
}

func rebuildNode(t testing.TB, fs *memfs.FS) {
	o := inspect(t, fs)
	task, err := o.PlanRebuild(otherCluster)
	require.NoError(t, err)
	require.NoError(t, o.Rebuild(task))
	require.NoError(t, o.Close())
}

func TestRebuildRefusesAnEntryOfAnotherTerm(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		fs, _, _ := survivor(t)
		o := inspect(t, fs)
		plan, err := o.PlanRebuild(otherCluster)
		require.NoError(t, err)
		plan.Index--
		require.Regexp(t, `did not write entry \d+: it has term \d+, not \d+$`, o.Rebuild(plan))
		require.NoError(t, o.Close())
	})
}

// I19: a rebuilt cluster keeps all its data, and gets a new uuid.
func TestRebuildMakesASurvivorAClusterOfItsOwn(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		fs, id, want := survivor(t)
		ops := fs.Ops()
		o := inspect(t, fs)
		plan, err := o.PlanRebuild(otherCluster)
		require.NoError(t, err)
		require.Equal(t, ops, fs.Ops(), "planning changes nothing")
		require.Equal(t, testCluster, plan.Former)
		require.Equal(t, id, plan.NodeID)
		require.Greater(t, plan.Term, o.Store.Term)
		_, err = o.PlanRebuild(testCluster)
		require.Error(t, err, "a rebuild refuses the old uuid")
		require.NoError(t, o.Close())

		rebuildNode(t, fs)
		c, n := startAlone(t, fs, id)
		n.awaitNext(120)
		_, got := n.read()
		require.Equal(t, want, got)
		require.Equal(t, otherCluster, n.r.View().ClusterID)
		require.Equal(t, []replica.Peer{{ID: id, Voter: true}}, n.r.View().Peers)
		require.True(t, c.produce([16]byte{1}, 117, numbered(117, 120)...).Duplicate, "the producer table survives the rebuild")
		require.EqualValues(t, uint64(120), c.produce([16]byte{1}, 120, "after").FirstOffset)

		// New nodes join it, and get the history of the former cluster too.
		for i := range 2 {
			j := c.startBound(nodeID(10+i), otherCluster)
			require.NoError(t, n.r.AddNonvoter(t.Context(), j.id))
			j.awaitNext(121)
			require.NoError(t, n.r.AddVoter(t.Context(), j.id))
			j.await("ready", isReady)
		}
		c.awaitEqual()
		require.NoError(t, n.stop())
		c.produce([16]byte{1}, 121, "and on")

		// Afterwards its log verifies like any other.
		o = inspect(t, n.fs)
		v, err := o.Verify(nil)
		require.NoError(t, err)
		require.Empty(t, v.Findings)
		require.NoError(t, o.Close())
	})
}

// I20: if a crash interrupts a rebuild at any point, the node refuses to start. Repeating the rebuild gives the
// same result as an uninterrupted one.
func TestRebuildSurvivesACrashAnywhere(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		fs, id, want := survivor(t)
		fs.Record()
		rebuildNode(t, fs)
		untouched, interrupted, completed := 0, 0, 0
		for n := range fs.Ops() + 1 {
			for seed := range uint64(3) {
				crashed := fs.CrashAt(n, seed)
				o := inspect(t, crashed)
				task, done := o.Task, o.Cluster == otherCluster && o.Task == nil
				require.NoError(t, o.Close())
				_, err := replica.Open(replica.Config{ID: id, FS: crashed.Kill(), Dir: "/data"})
				var unfinished *datadir.UnfinishedError
				switch {
				case done:
					completed++
				case task != nil:
					interrupted++
					require.ErrorAs(t, err, &unfinished)
					rebuildNode(t, crashed)
				default:
					untouched++
					rebuildNode(t, crashed)
				}
				o = inspect(t, crashed)
				require.Nil(t, o.Task)
				require.Equal(t, otherCluster, o.Cluster)
				v, err := o.Verify(nil)
				require.NoError(t, err)
				for _, f := range v.Findings {
					// The offset index is not synced before a checkpoint, and the node recreates it.
					require.Equal(t, commitlog.FindOffsets, f.Kind, "operation %d, seed %d: %v", n, seed, f)
				}
				require.Equal(t, uint64(120), v.Records)
				require.NoError(t, o.Close())
				if n%8 == 0 && seed == 0 {
					_, node := startAlone(t, crashed, id)
					node.awaitNext(120)
					_, got := node.read()
					require.Equal(t, want, got)
					require.NoError(t, node.stop())
				}
			}
		}
		require.NotZero(t, untouched)
		require.NotZero(t, interrupted)
		require.NotZero(t, completed)
	})
}

// A rebuild needs undamaged data.
func TestRebuildRefusesADamagedLog(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		fs, _, _ := survivor(t)
		require.NoError(t, fs.Corrupt("/data/raft-state", 10, 1))
		o := inspect(t, fs)
		_, err := o.PlanRebuild(otherCluster)
		require.ErrorContains(t, err, "would not start")
		require.NoError(t, o.Close())
	})
}

func exportRange(t testing.TB, fs *memfs.FS, from, to uint64) ([]byte, offline.ExportResult) {
	o := inspect(t, fs)
	var b bytes.Buffer
	x, err := o.Export(&b, offline.Selection{From: record.Offset(from), To: record.Offset(to)}, nil)
	require.NoError(t, err)
	require.NoError(t, o.Close())
	return b.Bytes(), x
}

func importFile(t testing.TB, export []byte) (*memfs.FS, offline.ImportResult) {
	fs := memfs.New()
	im, err := offline.Import{FS: fs, Home: "/", Dir: "data", Name: "m1", Cluster: otherCluster, SegmentBytes: 4096}.Run(bytes.NewReader(export))
	require.NoError(t, err)
	return fs, im
}

func TestExportAndImportKeepEveryRecordAtItsOffset(t *testing.T) {
	t.Parallel()
	fs, _, want := survivor(t)
	for _, tc := range []struct{ from, to, first, next uint64 }{
		{0, math.MaxUint64, 0, 120}, {0, 40, 0, 40}, {50, 71, 50, 71}, {119, math.MaxUint64, 119, 120}, {120, math.MaxUint64, 120, 120},
	} {
		t.Run(fmt.Sprintf("%d to %d", tc.from, tc.to), func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				b, x := exportRange(t, fs, tc.from, tc.to)
				require.Equal(t, []uint64{tc.first, tc.next}, []uint64{uint64(x.Topics[0].First), uint64(x.Topics[0].Next)})
				h, next, err := export.Check(bytes.NewReader(b))
				require.NoError(t, err)
				require.Equal(t, testCluster, h.Cluster)
				require.Equal(t, tc.next, next)

				target, im := importFile(t, b)
				require.Equal(t, []uint64{tc.first, tc.next}, []uint64{uint64(im.Topics[0].First), uint64(im.Topics[0].Next)})
				o := inspect(t, target)
				v, err := o.Verify(nil)
				require.NoError(t, err)
				require.Empty(t, v.Findings)
				require.NoError(t, o.Close())
				c, n := startAlone(t, target, im.NodeID)
				n.awaitNext(tc.next)
				lowest, got := n.read()
				require.Equal(t, tc.first, lowest)
				require.Equal(t, len(want[tc.first:tc.next]), len(got))
				for i := range got {
					require.Equal(t, want[tc.first+uint64(i)], got[i])
				}
				require.Equal(t, tc.first, n.r.Log().OffsetAt(1), "times are kept")
				require.EqualValues(t, tc.next, c.produce([16]byte{9}, 0, "next").FirstOffset)
				// Other nodes can join the imported node.
				j := c.startBound(nodeID(20), otherCluster)
				require.NoError(t, n.r.AddNonvoter(t.Context(), j.id))
				j.awaitNext(tc.next + 1)
				jl, jgot := j.read()
				require.Equal(t, tc.first, jl)
				require.Equal(t, append(got[:len(got):len(got)], "next"), jgot)
			})
		})
	}
}

func TestExportRefusesOffsetsOutsideTheLog(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		fs, _, _ := survivor(t)
		o := inspect(t, fs)
		_, err := o.Export(io.Discard, offline.Selection{To: 121}, nil)
		require.ErrorContains(t, err, "the log has [0, 120)")
		require.NoError(t, o.Close())

		moved, _ := stoppedNode(t)
		o = inspect(t, moved)
		_, below := o.Export(io.Discard, offline.Selection{From: 1, To: math.MaxUint64}, nil)
		x, err := o.Export(io.Discard, offline.Selection{To: math.MaxUint64}, nil)
		require.NoError(t, err)
		require.ErrorContains(t, below, fmt.Sprintf("the log has [%d, 220)", x.Topics[0].First), "the error names the log's first offset")
		require.Equal(t, record.Offset(220), x.Topics[0].Next)
		require.NoError(t, o.Close())
	})
}

// An export that is truncated or has a flipped bit is always refused.
func TestImportRefusesADamagedExport(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		fs, id, _ := survivor(t)
		whole, _ := exportRange(t, fs, 30, 60)
		requireRefused := func(b []byte, what string, args ...any) {
			t.Helper()
			var bad *export.Error
			_, _, err := export.Check(bytes.NewReader(b))
			require.ErrorAsf(t, err, &bad, what, args...)
		}
		for n := range whole {
			requireRefused(whole[:n], "cut to %d bytes", n)
			for bit := range 8 {
				whole[n] ^= 1 << bit
				requireRefused(whole, "bit %d of byte %d", bit, n)
				whole[n] ^= 1 << bit
			}
		}
		requireRefused(append(bytes.Clone(whole), 0), "a trailing byte")

		target := memfs.New()
		im := offline.Import{FS: target, Home: "/", Dir: "data", Name: "m1", Cluster: otherCluster}
		var bad *export.Error
		_, err := im.Run(bytes.NewReader(whole[:len(whole)-9]))
		require.ErrorAs(t, err, &bad)
		var unfinished *datadir.UnfinishedError
		_, err = replica.Open(replica.Config{ID: id, FS: target, Dir: "/data"})
		require.ErrorAs(t, err, &unfinished)
		_, err = im.Run(bytes.NewReader(whole))
		require.ErrorContains(t, err, "not empty")
		o := inspect(t, target)
		_, err = o.PlanRebuild(testCluster)
		require.ErrorAs(t, err, &unfinished)
		require.NoError(t, o.Close())
	})
}

// I20: a crash during an import leaves an empty directory, one marked as unfinished, or the complete import.
func TestImportSurvivesACrashAnywhere(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		fs, _, _ := survivor(t)
		whole, _ := exportRange(t, fs, 10, math.MaxUint64)
		target := memfs.NewRecording()
		im := offline.Import{FS: target, Home: "/home", Dir: "data", Name: "m1", Cluster: otherCluster, SegmentBytes: 4096}
		_, err := im.Run(bytes.NewReader(whole))
		require.NoError(t, err)
		none, interrupted, completed := 0, 0, 0
		for n := range target.Ops() + 1 {
			for seed := range uint64(2) {
				crashed := target.CrashAt(n, seed)
				var unfinished *datadir.UnfinishedError
				r, err := replica.Open(replica.Config{ID: nodeID(1), FS: crashed.Kill(), Dir: "/home/data"})
				switch {
				case errors.As(err, &unfinished):
					interrupted++
				case err == nil && !r.HasState() && r.View().ClusterID == "":
					none++ // the directory is still empty
					require.NoError(t, r.Close())
				default:
					require.NoError(t, err, "operation %d, seed %d", n, seed)
					require.NoError(t, r.Close())
					completed++
					o, err := offline.Open(crashed, "/home", "data")
					require.NoError(t, err)
					v, err := o.Verify(nil)
					require.NoError(t, err)
					require.Empty(t, v.Findings)
					require.Equal(t, uint64(110), v.Records)
					require.NoError(t, o.Close())
				}
			}
		}
		require.NotZero(t, none)
		require.NotZero(t, interrupted)
		require.NotZero(t, completed)
	})
}

// I19: a node stops if its log belongs to another cluster than the one it is bound to. It stops once it has
// caught up and would begin to serve. Only the entry that a rebuild writes lets one cluster succeed another.
func TestALogOfAnotherClusterEndsTheNode(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		fs, id := stoppedNode(t)
		require.NoError(t, vfs.WriteFileAtomic(fs, "/data/cluster-id", []byte(otherCluster+"\n")))
		c := newCluster(t, func(cfg *replica.Config) { cfg.Dir = "/data" })
		n := c.add(id)
		n.fs = fs
		n.start()
		err := <-n.ended
		n.ended <- err // put it back, because n.stop reads it too
		var fatal *replica.FatalError
		var mismatch *identity.MismatchError
		require.ErrorAs(t, err, &fatal)
		require.ErrorAs(t, err, &mismatch)
		require.False(t, n.r.View().Ready)
	})
}
