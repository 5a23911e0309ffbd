package replica_test

import (
	"context"
	"io"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/bucket/buckettest"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/pkg/vfs"
)

// throttled returns a command's view of a store that fails each request for five minutes. Failed writes still take effect.
func throttled(store *buckettest.Memory) bucket.Store {
	var began sync.Map
	client := store.Client()
	client.SetFault(func(_ context.Context, op, name string, effect func() error) error {
		err := effect()
		if first, _ := began.LoadOrStore(op+name, time.Now()); time.Since(first.(time.Time)) < 5*time.Minute {
			return bucket.TransientError{Err: errBucketAway}
		}
		began.Delete(op + name)
		return err
	})
	return bucket.NewRetrying(client, 15*time.Minute, func(string, ...any) {})
}

func TestOfflineToolsWaitOutMinutesOfThrottlingAtEveryRequest(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		p, store := evictedNode(t)
		damaged := snapshotOfBucket(store)
		damaged.Set(pack.ObjectOf(p.runs[1].Index).Name, nil) // so that the restore also reads ranges of packs
		source := throttled(damaged)
		for _, target := range []bucket.Store{nil, throttled(buckettest.New("s3://b/new")), source} {
			r, fs := restoreOf(source, target)
			_, err := r.Run(t.Context())
			require.NoError(t, err)
			p.w.requireExported(t, fs, target)
		}
		require.NoError(t, rebuildWithBucket(t, p.fs, throttled(store)))

		// An interruption ends the waiting at once.
		o := inspect(t, p.fs)
		defer o.Close()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		require.NoError(t, o.UseBucket(ctx, throttled(store), false))
		began := time.Now()
		time.AfterFunc(time.Minute, cancel)
		_, err := o.Export(io.Discard, offline.Selection{To: math.MaxUint64}, nil)
		require.ErrorContains(t, err, context.Canceled.Error())
		require.Equal(t, time.Minute, time.Since(began))
	})
}

// interruptRestore runs a restore that gets all files but one, and then loses power.
func interruptRestore(t *testing.T, source *buckettest.Memory, target bucket.Store, missing manifest.File) (offline.Restore, *memfs.FS) {
	source.SetFault(func(_ context.Context, _, name string, effect func() error) error {
		if name == pack.ObjectOf(missing).Name {
			time.Sleep(time.Second)
			return errBucketAway
		}
		return effect()
	})
	defer source.SetFault(nil)
	r, fs := restoreOf(source, target)
	r.SkipIfRestored = true
	_, err := r.Run(t.Context())
	require.ErrorIs(t, err, errBucketAway)
	fs = fs.Crash(1)
	require.ErrorContains(t, datadir.CheckFinished(fs, "/data"), "run logd restore again")
	r.FS = fs
	return r, fs
}

func countDownloads(stores ...*buckettest.Memory) *atomic.Int64 {
	var n atomic.Int64
	for _, s := range stores {
		s.SetFault(func(_ context.Context, op, name string, effect func() error) error {
			if op == "get" && strings.HasPrefix(name, bucket.PacksDir) {
				n.Add(1)
			}
			return effect()
		})
	}
	return &n
}

func TestResumedRestoreDownloadsOnlyWhatItLacks(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		p, source := evictedNode(t)
		prefix, spoiled := buckettest.New("s3://b/new"), p.runs[0].Packs[0]
		for _, target := range []bucket.Store{nil, prefix} {
			r, fs := interruptRestore(t, source, target, p.runs[1].Packs[0])
			if target == nil {
				require.NoError(t, vfs.WriteFileAtomic(fs, stoppedPackPath(spoiled), make([]byte, spoiled.Size)))
			} else {
				prefix.Set(pack.ObjectOf(spoiled).Name, nil)
			}
			downloads := countDownloads(source, prefix)
			_, err := r.Run(t.Context())
			require.NoError(t, err)
			require.EqualValues(t, 2, downloads.Load())
			p.w.requireExported(t, fs, target)
		}
	})
}

func TestRestoreResumesAmongOtherLeftovers(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		p, store := evictedNode(t)
		older := snapshotOfBucket(store)

		// Another cluster's files have the same numbers.
		q, foreign := evictedNode(t)
		r, _ := restoreOf(foreign, foreign)
		r.Cluster = "99999999-9999-4999-8999-999999999999"
		_, err := r.Run(t.Context())
		require.NoError(t, err)

		n := startEvicting(t, p.fs, p.id, store)
		p.w.write(n.c, 1, "a")
		p.w.eraseOne(n.c, "a", 1)
		time.Sleep(time.Minute)
		require.NoError(t, n.stop())

		for first, missing := range map[*buckettest.Memory]manifest.File{older: p.runs[1].Index, foreign: q.runs[1].Index} {
			for _, target := range []bucket.Store{nil, buckettest.New("s3://b/new")} {
				r, fs := interruptRestore(t, first, target, missing)
				r.From = store
				out, err := r.Run(t.Context())
				require.NoError(t, err)
				require.Equal(t, testCluster, out.Former)
				p.w.requireExported(t, fs, target)
				disk, err := pack.Open(fs, "/data")
				require.NoError(t, err)
				require.False(t, disk.Has(p.runs[0].Packs[0]), "it has the erased record")
				require.False(t, disk.Has(q.runs[0].Index))
			}
		}
	})
}

func TestResumedRestoreOverwritesNoRestorePointOfItsUUID(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		p, source := evictedNode(t)
		older := snapshotOfBucket(source)
		for _, target := range []*buckettest.Memory{buckettest.New("s3://b/new"), source} {
			r, fs := interruptRestore(t, source, target, p.runs[1].Index)
			r.FS = fs.Kill()
			_, err := r.Run(t.Context())
			require.NoError(t, err)
			want := target.Objects()

			r.FS = fs
			r.From = older
			_, err = r.Run(t.Context())
			require.ErrorContains(t, err, target.URL()+" is not empty")
			require.Equal(t, want, target.Objects())
		}
	})
}

// An init container repeats its command until it succeeds, also if the power fails just after the end.
func TestRepeatedRestoreSucceedsAfterACrashAnywhere(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		p, source := evictedNode(t)
		target := buckettest.New("s3://b/new")
		r, fs := restoreOf(source, target)
		r.SkipIfRestored = true
		var history sync.Map // the target, by the number of the disk's operations
		var mu sync.Mutex
		state := snapshotOfBucket(target)
		target.SetFault(func(_ context.Context, _, _ string, effect func() error) error {
			mu.Lock()
			defer mu.Unlock()
			err := effect()
			history.Store(fs.Ops(), snapshotOfBucket(target))
			return err
		})
		_, err := r.Run(t.Context())
		require.NoError(t, err)
		for op := range fs.Ops() + 1 {
			if s, ok := history.Load(op); ok {
				state = s.(*buckettest.Memory)
			}
			crashed := fs.CrashAt(op, uint64(op))
			r.FS = crashed
			r.To = snapshotOfBucket(state)
			_, err := r.Run(t.Context())
			require.NoError(t, err, "operation %d", op)
			p.w.requireExported(t, crashed, r.To)
		}
		r.From = buckettest.New("s3://b/other")
		_, err = r.Run(t.Context())
		require.ErrorContains(t, err, "is not empty")
	})
}
