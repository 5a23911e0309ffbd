package replica_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/bucket/buckettest"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
)

var errBucketAway = errors.New("the bucket is away")

// startEvicting starts a node that keeps no uploaded pack. The store may be nil.
func startEvicting(t *testing.T, fs *memfs.FS, id string, store bucket.Store) *node {
	c := newCluster(t, func(c *replica.Config) {
		c.Dir, c.SegmentBytes = "/data", 256<<10
		if store != nil {
			withBucket(store)(c)
			c.Bucket.LocalBytes = 1
		}
	})
	n := c.add(id)
	n.fs = fs
	n.start()
	c.leader()
	return n
}

// evictedNode returns a stopped node whose packs are only in the bucket.
func evictedNode(t *testing.T) (packedNode, *buckettest.Memory) {
	p, store := startPackedNode(t), buckettest.New("s3://b/old")
	require.NoError(t, p.stop())
	p.node = startEvicting(t, p.fs, p.id, store)
	time.Sleep(10 * time.Second)
	require.Equal(t, p.runs, p.r.Topics().View().Runs)
	require.NoError(t, p.stop())
	return p, store
}

func restoreOf(from, to bucket.Store) (offline.Restore, *memfs.FS) {
	fs := memfs.NewRecording()
	return offline.Restore{FS: fs, Home: "/", Dir: "data", Name: "m1", Cluster: otherCluster, From: from, To: to}, fs
}

func snapshotOfBucket(store *buckettest.Memory) *buckettest.Memory {
	clone := buckettest.New(store.URL())
	for name, data := range store.Objects() {
		clone.Set(name, data)
	}
	return clone
}

// requireContinued starts a node, adds records and a voter, lets it sweep the bucket, and reads everything.
func (w written) requireContinued(t *testing.T, fs *memfs.FS, id string, store bucket.Store, lowest map[string]record.Offset) {
	n := startEvicting(t, fs, id, store)
	n.c.startBound(nodeID(9), otherCluster)
	require.NoError(t, n.r.AddNonvoter(t.Context(), nodeID(9)))
	n.c.eventually(func() bool { return n.r.Promote(t.Context(), nodeID(9)) == nil }, "promoted")
	w.write(n.c, 1, "a")
	time.Sleep(time.Minute)
	for topic := range w {
		w.requireOn(n.c, topic, lowest[topic])
	}
	if store, ok := store.(*buckettest.Memory); ok {
		require.Empty(t, n.r.Stats().Packs.Bucket.Failure)
		require.Equal(t, n.r.Stats().Next, restorePoint(t, store).Next)
	}
}

// requireExported verifies and exports a stopped node. The store may be nil.
func (w written) requireExported(t *testing.T, fs *memfs.FS, store bucket.Store) {
	o := inspect(t, fs)
	defer o.Close()
	if store != nil {
		require.NoError(t, o.UseBucket(t.Context(), store, true))
	}
	v, err := o.Verify(nil)
	require.NoError(t, err)
	require.Empty(t, v.Findings)
	require.Empty(t, v.RebuildRisk)
	var file bytes.Buffer
	_, err = o.Export(&file, offline.Selection{To: math.MaxUint64}, nil)
	require.NoError(t, err)
	got := written{}
	for _, r := range recordsOfExport(t, file.Bytes()) {
		got[r.topic] = append(got[r.topic], r.value)
	}
	require.Equal(t, w, got)
}

// failFrom ends a store's service at its nth call, whose effect still happens.
func failFrom(store *buckettest.Memory, n int64) {
	var calls atomic.Int64
	store.SetFault(func(_ context.Context, _, _ string, effect func() error) error {
		if call := calls.Add(1); call < n {
			return effect()
		} else if call == n {
			_ = effect()
		}
		return errBucketAway
	})
}

func TestRestoreSurvivesACrashAnywhere(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		p, source := evictedNode(t)
		r, fs := restoreOf(source, nil)
		out, err := r.Run(t.Context())
		require.NoError(t, err)
		require.Equal(t, testCluster, out.Former)
		for op := range fs.Ops() + 1 {
			crashed := fs.CrashAt(op, uint64(op))
			isUnfinished := datadir.CheckFinished(crashed, "/data") != nil
			r.FS = crashed
			if _, err := r.Run(t.Context()); err != nil {
				require.False(t, isUnfinished, "operation %d: %v", op, err)
			}
			p.w.requireExported(t, crashed, nil)
		}
		p.w.requireContinued(t, fs, out.NodeID, nil, nil)
	})
}

func TestRestoreSurvivesAnOutageAnywhere(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	for _, takesOver := range []bool{false, true} {
		testutil.Bubble(t, func(t *testing.T) {
			p, original := evictedNode(t)
			for n := int64(1); ; n++ {
				source, target := snapshotOfBucket(original), buckettest.New("s3://b/new")
				if takesOver {
					target = source
				}
				r, fs := restoreOf(source, target)
				failFrom(target, n)
				out, err := r.Run(t.Context())
				target.SetFault(nil)
				require.Equal(t, p.runs, restorePoint(t, source).Manifest().Runs)
				if !takesOver {
					require.Equal(t, original.Objects(), source.Objects())
				}
				if err == nil {
					require.Equal(t, otherCluster, restorePoint(t, target).Cluster)
					p.w.requireContinued(t, fs, out.NodeID, target, nil)
					return
				}
				fs = fs.Crash(uint64(n))
				r.FS, r.Cluster = fs, "99999999-9999-4999-8999-999999999999"
				_, err = r.Run(t.Context())
				require.NoError(t, err, n)
				p.w.requireExported(t, fs, target)
			}
		})
	}
}

// A store copies an object before the command can verify it.
func TestResumedRestoreVerifiesEarlierCopies(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		p, source := evictedNode(t)
		target, name := buckettest.New("s3://b/new"), pack.ObjectOf(p.runs[1].Packs[0]).Name
		intact := source.Objects()[name]
		corrupt := slices.Clone(intact)
		corrupt[200] ^= 1
		target.SetFault(func(_ context.Context, _, object string, effect func() error) error {
			if object == name {
				return errBucketAway
			}
			return effect()
		})
		r, fs := restoreOf(source, target)
		_, err := r.Run(t.Context())
		require.ErrorIs(t, err, errBucketAway)
		target.SetFault(nil)

		source.Set(name, corrupt)
		target.Set(name, corrupt)
		_, err = r.Run(t.Context())
		require.ErrorIs(t, err, offline.ErrLostRecords)

		source.Set(name, intact)
		_, err = r.Run(t.Context())
		require.NoError(t, err)
		p.w.requireExported(t, fs, target)
	})
}

func TestRestoreFollowsARunningSource(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		p, store := evictedNode(t)
		n, source, target := startEvicting(t, p.fs, p.id, store), store.Client(), buckettest.New("s3://b/new")
		var copies atomic.Int32
		source.SetFault(func(_ context.Context, op, name string, effect func() error) error {
			if name == pack.ObjectOf(p.runs[2].Packs[0]).Name {
				copies.Add(1)
			} else if op == "get" && name == pack.ObjectOf(p.runs[0].Index).Name {
				time.Sleep(2 * time.Minute)
			}
			return effect()
		})
		p.w.eraseOne(n.c, "a", 1)
		r, fs := restoreOf(source, target)
		out, err := r.Run(t.Context())
		require.NoError(t, err)
		require.Empty(t, out.BadObjects)
		require.EqualValues(t, 1, copies.Load())
		p.w.requireExported(t, fs, target)

		r, _ = restoreOf(source, store)
		_, err = r.Run(t.Context())
		require.ErrorContains(t, err, "s3://b/old is not empty")

		source.SetFault(func(_ context.Context, _, _ string, effect func() error) error {
			time.Sleep(time.Second)
			return effect()
		})
		time.AfterFunc(2*time.Second, func() { p.w.write(n.c, 1, "a") })
		r, _ = restoreOf(source, source)
		_, err = r.Run(t.Context())
		require.ErrorContains(t, err, "Stop all its nodes")
		require.Equal(t, testCluster, restorePoint(t, store).Cluster)
	})
}

// lose puts placeholders in place of lost records, and returns the offsets at which topics now begin.
func (w written) lose(lost []offline.Loss) map[string]record.Offset {
	lowest := map[string]record.Offset{}
	for _, l := range lost {
		if l.First == 0 {
			lowest[l.Topic] = l.Next
		}
		for at := l.First; at < l.Next; at++ {
			w[l.Topic][at] = string(record.Placeholder)
		}
	}
	return lowest
}

func TestRestoreSavesWhatADamagedBucketHas(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	for _, tc := range []struct {
		object    string
		isCorrupt bool
		lost      int
	}{{"head", false, 0}, {"head", true, 0}, {"index", false, 0}, {"index", true, 0}, {"pack", false, 5}, {"pack", true, 1}} {
		testutil.Bubble(t, func(t *testing.T) {
			t.Log(tc)
			p, source := evictedNode(t)
			name := map[string]string{"head": bucket.HeadName, "index": pack.ObjectOf(p.runs[1].Index).Name, "pack": pack.ObjectOf(p.runs[1].Packs[0]).Name}[tc.object]
			data, target := slices.Clone(source.Objects()[name]), buckettest.New("s3://b/new")
			data[min(200, len(data)/2)] ^= 1
			if !tc.isCorrupt {
				data, target = nil, source
			}
			source.Set(name, data)
			source.Set(bucket.PointsDir+"77-900-manifest-0-00", []byte("of an unfinished point"))
			r, fs := restoreOf(source, target)
			out, err := r.Run(t.Context())
			require.Len(t, out.Lost, tc.lost)
			if tc.lost > 0 {
				require.ErrorIs(t, err, offline.ErrLostRecords)
				r.AcceptDamage = true
				out, err = r.Run(t.Context())
			}
			require.NoError(t, err)
			require.Equal(t, tc.object == "head", out.IsHeadless)
			require.EqualValues(t, 78, restorePoint(t, target).Term())
			p.w.requireContinued(t, fs, out.NodeID, target, p.w.lose(out.Lost))
		})
	}
}

// smallDisk reports little free space.
type smallDisk struct{ *memfs.FS }

func (smallDisk) Free(string) (uint64, error) { return 4 << 10, nil }

func TestRestoreRefusesASmallDiskAndAnUnwantedOlderPoint(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		p, store := evictedNode(t)
		r, fs := restoreOf(store, nil)
		r.FS = smallDisk{fs}
		_, err := r.Run(t.Context())
		require.ErrorContains(t, err, "give the new cluster a bucket")

		// The point gets a dozen parts, and a successor that lacks its own.
		head, err := bucket.ReadHead(t.Context(), store)
		require.NoError(t, err)
		point := head.Points[len(head.Points)-1]
		state := store.Objects()[point.State[0].Name]
		store.Set(point.State[0].Name, nil)
		for i, part := range slices.Collect(slices.Chunk(state, len(state)/12)) {
			store.Set(fmt.Sprintf("points/%d-%d-state-%d-%.16x", point.Term, point.Index, i, sha256.Sum256(part)), part)
		}
		point.Index++
		require.NoError(t, head.With(point, 0).Write(t.Context(), store))
		_, err = r.Run(t.Context())
		require.ErrorContains(t, err, "use an earlier point with -accept-damage")
		r.FS, r.AcceptDamage = fs, true
		_, err = r.Run(t.Context())
		require.NoError(t, err)
		p.w.requireExported(t, fs, nil)
	})
}

func TestRestoreNeverTakesAnOutageForALoss(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		p, source := evictedNode(t)
		source.Set(pack.ObjectOf(p.runs[1].Index).Name, nil)
		source.SetFault(func(_ context.Context, op, name string, effect func() error) error {
			if op == "get" && strings.HasSuffix(name, ".pack") {
				return errBucketAway
			}
			return effect()
		})
		r, _ := restoreOf(source, source)
		r.AcceptDamage = true
		_, err := r.Run(t.Context())
		require.ErrorContains(t, err, errBucketAway.Error())
	})
}

func TestRestoreNeedsNoKeyFiles(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		n, keys := startCompactedNode(t)
		store := buckettest.New("s3://b/old")
		require.NoError(t, n.stop())
		n = startEvicting(t, n.fs, n.id, store)
		time.Sleep(10 * time.Second)
		require.NoError(t, n.stop())
		for name := range store.Objects() {
			if strings.HasSuffix(name, ".keys") {
				store.Set(name, nil)
			}
		}
		r, fs := restoreOf(store, store)
		out, err := r.Run(t.Context())
		require.NoError(t, err)
		require.NotEmpty(t, out.BadObjects)
		n = startEvicting(t, fs, out.NodeID, store)
		time.Sleep(time.Minute)
		keys.requireOn(n.c, "k")
		restorePoint(t, store)
	})
}

func TestOfflineToolsTellEvictionFromLoss(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		p, store := evictedNode(t)
		p.w.requireExported(t, p.fs, store)
		o := inspect(t, p.fs)
		defer o.Close()
		o.CheckSizes(p.runs)
		v, err := o.Verify(nil)
		require.NoError(t, err)
		require.Empty(t, v.Findings)
		require.Empty(t, v.RebuildRisk)
		require.NotZero(t, v.UncheckedBytes)
		state, err := o.State(v.Next.Commit)
		require.NoError(t, err)
		require.Zero(t, state.Topics[0].Lowest)
		_, err = o.Export(io.Discard, offline.Selection{To: math.MaxUint64}, nil)
		require.ErrorContains(t, err, "s3://b/old: give its settings")

		store.Set(pack.ObjectOf(p.runs[0].Packs[0]).Name, nil)
		require.NoError(t, o.UseBucket(t.Context(), store, false))
		_, err = o.Export(io.Discard, offline.Selection{To: math.MaxUint64}, nil)
		require.ErrorContains(t, err, `the records [0, 24) of topic "a"`)
	})
}

func rebuildWithBucket(t *testing.T, fs *memfs.FS, store bucket.Store) error {
	o := inspect(t, fs)
	defer o.Close()
	if err := o.UseBucket(t.Context(), store, false); err != nil {
		return err
	}
	task, err := o.PlanRebuild(otherCluster)
	if err != nil {
		return err
	}
	return o.Rebuild(task)
}

func TestRebuildTakesTheBucketOver(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		p, original := evictedNode(t)
		require.ErrorContains(t, rebuildWithBucket(t, p.fs, buckettest.New(original.URL())), "Check url and endpoint")
		require.NoError(t, p.fs.Remove(stoppedPackPath(p.runs[0].Index)))
		for n := int64(1); ; n++ {
			fs, store := p.fs.Kill(), snapshotOfBucket(original)
			failFrom(store, n)
			err := rebuildWithBucket(t, fs, store)
			store.SetFault(nil)
			if err == nil {
				p.w.requireContinued(t, fs, p.id, store, nil)
				return
			}
			fs = fs.Crash(uint64(n))
			require.NoError(t, rebuildWithBucket(t, fs, store), n)
			p.w.requireExported(t, fs, store)
		}
	})
}

func TestRebuildOfAnOutdatedNodeMustAbandonTheBucket(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		p, store := evictedNode(t)
		n := startEvicting(t, p.fs.Kill(), p.id, store)
		written{}.write(n.c, 1, "newer")
		time.Sleep(10 * time.Second)
		fs := p.fs.Kill()
		require.ErrorContains(t, rebuildWithBucket(t, fs, store), "logd restore -take-over")

		o := inspect(t, fs)
		_, err := o.PlanRebuild(otherCluster)
		require.ErrorContains(t, err, "-take-over")
		require.NoError(t, o.AbandonBucket())
		v, err := o.Verify(nil)
		require.NoError(t, err)
		require.NotEmpty(t, v.RebuildRisk)
		task, err := o.PlanRebuild(otherCluster)
		require.NoError(t, err)
		require.NoError(t, errors.Join(o.Rebuild(task), o.Close()))
		p.w.requireContinued(t, fs, p.id, buckettest.New("s3://b/new"), p.w.lose(v.Lost))
	})
}

// The output of a rewrite has reached neither the survivor nor the bucket.
func TestRebuildFindsRecordsInEvictedInputs(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		p, store := evictedNode(t)
		n := startEvicting(t, p.fs, p.id, snapshotOfBucket(store))
		require.NoError(t, n.r.TrimTopic(t.Context(), "a", 0, 24))
		require.NoError(t, n.r.TrimTopic(t.Context(), "b", 0, 24))
		first := func() manifest.File { return n.r.Topics().View().Runs[0].Packs[0] }
		n.c.eventually(func() bool { return first() != p.runs[0].Packs[0] && !n.r.Topics().Packs.Has(first()) }, "rewritten")
		require.NoError(t, n.stop())
		require.NoError(t, rebuildWithBucket(t, n.fs, store))
		p.w.requireContinued(t, n.fs, p.id, store, map[string]record.Offset{"a": 24, "b": 24})
	})
}
