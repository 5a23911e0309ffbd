package replica_test

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/packer"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/bucket/buckettest"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/wire/record"
)

const localBytes = 16 << 10

func withBucket(store bucket.Store) func(*replica.Config) {
	return func(c *replica.Config) {
		c.Bucket = bucket.Config{Store: store, LocalBytes: localBytes, PointInterval: 5 * time.Second, DeleteDelay: 20 * time.Second}
	}
}

// restorePoint returns the machine of the bucket's restore point, and fails unless the bucket has all its files.
func restorePoint(t *testing.T, store *buckettest.Memory) (m *machine.Machine) {
	store = store.Client()
	head, err := bucket.ReadHead(t.Context(), store)
	require.NoError(t, err)
	point := head.Points[len(head.Points)-1]
	packs, err := point.ReadManifest(t.Context(), store)
	require.NoError(t, err)
	for f := range packs.Runs.Files {
		require.NoError(t, bucket.CopyTo(t.Context(), store, io.Discard, pack.ObjectOf(f)))
	}
	require.NoError(t, point.State.Read(t.Context(), store, func(r io.Reader) error { m, err = machine.Thaw(r, &packs); return err }))
	return m
}

// hasInBucket reports whether any decompressed object has the text.
func hasInBucket(t *testing.T, store *buckettest.Memory, text string) bool {
	decoder, err := zstd.NewReader(nil)
	require.NoError(t, err)
	defer decoder.Close()
	for _, data := range store.Objects() {
		data, _ = decoder.DecodeAll(data, nil)
		if bytes.Contains(data, []byte(text)) {
			return true
		}
	}
	return false
}

// bucketCluster has small disks, and a bucket to which each node has its own way.
type bucketCluster struct {
	*fullCluster
	store   *buckettest.Memory // without faults
	clients map[string]*buckettest.Memory
	adjust  func(*replica.Config) // for later starts; may be nil
	log     testutil.Log
}

func bootBucket(t *testing.T, nodes int, store *buckettest.Memory, adjust func(*replica.Config)) *bucketCluster {
	b := newBucketCluster(t, store, adjust)
	b.boot(nodes)
	return b
}

func newBucketCluster(t *testing.T, store *buckettest.Memory, adjust func(*replica.Config)) *bucketCluster {
	b := &bucketCluster{store: store, clients: map[string]*buckettest.Memory{}, adjust: adjust}
	b.fullCluster = &fullCluster{diskCluster: diskCluster{quota: map[string]*faultfs.Quota{}}, written: written{}, random: rand.NewChaCha8([32]byte{})}
	b.cluster = newCluster(t, func(c *replica.Config) {
		q, err := faultfs.NewQuota(c.FS, c.Dir, diskBytes)
		require.NoError(t, err)
		b.quota[c.ID], b.clients[c.ID], c.FS, c.Reserve = q, b.store.Client(), q, fullReserve
		c.FirstFormat, c.SegmentBytes, c.FlushAge, c.Logger = replica.Format, diskSegment, 5*time.Second, hclog.New(&hclog.LoggerOptions{Output: &b.log})
		withBucket(b.clients[c.ID])(c)
		if b.adjust != nil {
			b.adjust(c)
		}
	})
	return b
}

// withHistory runs a test on a cluster that has saved the topic "a".
func withHistory(t *testing.T, nodes int, adjust func(*replica.Config), test func(*testing.T, *bucketCluster)) {
	testutil.Bubble(t, func(t *testing.T) {
		b := bootBucket(t, nodes, buckettest.New("s3://b/logd"), adjust)
		b.grow()
		b.awaitSaved()
		test(t, b)
	})
}

func evictsNothing(c *replica.Config) { c.Bucket.LocalBytes = 0 }

// grow appends a record that exceeds the local size.
func (b *bucketCluster) grow() { require.Nil(b.t, b.put(localBytes+1, "a")) }

func (b *bucketCluster) setFault(f buckettest.Fault) {
	for _, client := range b.clients {
		client.SetFault(f)
	}
}

func (b *bucketCluster) restartWith(adjust func(*replica.Config), nodes ...*node) {
	b.adjust = adjust
	for _, n := range nodes {
		require.NoError(b.t, n.stop())
		n.start()
		n.await("ready", func(v replica.View) bool { return v.Ready })
	}
}

func (n *node) bucketReport() packer.BucketReport { return n.r.Stats().Packs.Bucket }

func (b *bucketCluster) until(what string, ok func() bool) {
	b.t.Helper()
	for began := time.Now(); !ok(); time.Sleep(250 * time.Millisecond) {
		if time.Since(began) > 3*time.Minute {
			b.t.Fatalf("%s\nnot %s: %+v", strings.Join(b.log.With("[ERROR]"), "\n"), what, b.leader().r.Stats().Packs)
		}
	}
}

func (b *bucketCluster) awaitFailure(text string) {
	b.t.Helper()
	b.until("reported: "+text, func() bool { return strings.Contains(b.leader().bucketReport().Failure, text) })
}

func (b *bucketCluster) awaitLog(parts ...string) {
	b.t.Helper()
	b.until("logged: "+parts[0], func() bool { return len(b.log.With(parts...)) > 0 })
}

// awaitSaved waits until no node has trouble, and checks that the restore point lacks nothing.
func (b *bucketCluster) awaitSaved() {
	b.t.Helper()
	calm := 0
	b.until("saved", func() bool {
		calm++
		if slices.ContainsFunc(b.up(), func(n *node) bool {
			r := n.bucketReport()
			return r.PointAt.IsZero() || r.PointAge > 0 || r.Pending > 0 || r.BadObjects > 0 || r.Failure != ""
		}) {
			calm = 0
		}
		return calm > 8 // the evictors have had their turn
	})
	require.Equal(b.t, b.leader().r.Stats().Next, restorePoint(b.t.(*testing.T), b.store).Next)
}

func (b *bucketCluster) requireWhole() {
	b.t.Helper()
	b.awaitSaved()
	b.written.requireOn(b.cluster, "a", 0)
	require.NotContains(b.t, b.store.Objects(), bucket.ConflictName)
}

func (b *bucketCluster) oldestPack() string {
	return pack.ObjectOf(b.leader().r.Topics().View().Runs[0].Packs[0]).Name
}

func (b *bucketCluster) has(object string) bool { return b.store.Objects()[object] != nil }

func (b *bucketCluster) erase(offset record.Offset) uint64 {
	purge, err := b.leader().r.Erase(b.t.Context(), "a", manifest.Erase{Ranges: []manifest.Range{{From: offset, To: offset + 1}}})
	require.NoError(b.t, err)
	b.written["a"][offset] = string(record.Placeholder)
	return purge
}

func (b *bucketCluster) unpurged(purge uint64) map[string]string {
	left, err := b.leader().r.Unpurged(b.t.Context(), purge)
	require.NoError(b.t, err)
	return left
}

func (b *bucketCluster) awaitPurged(purge uint64) {
	b.t.Helper()
	b.until("purged", func() bool { return len(b.unpurged(purge)) == 0 })
}

func TestABucketHoldsTheHistory(t *testing.T) {
	t.Parallel()
	withHistory(t, 3, nil, func(t *testing.T, b *bucketCluster) {
		l, joiner := b.leader().r, b.startBound(nodeID(4), testCluster)
		require.NoError(t, l.AddNonvoter(t.Context(), joiner.id))
		b.until("promoted", func() bool { return l.Promote(t.Context(), joiner.id) == nil })
		b.requireWhole()
		for _, n := range b.up() {
			require.Greater(t, n.bucketReport().Evicted, int64(localBytes))
			require.Less(t, n.r.Stats().Packs.Bytes, int64(localBytes))
		}
		head := b.store.Objects()[bucket.HeadName]
		time.Sleep(12 * time.Second)
		require.Equal(t, head, b.store.Objects()[bucket.HeadName], "an idle cluster writes nothing")
	})
}

func TestBucketErasureWaitsForABackupOnAnyNode(t *testing.T) {
	t.Parallel()
	withHistory(t, 3, nil, func(t *testing.T, b *bucketCluster) {
		secret := b.written["a"][0]
		hold := b.followers()[0].r.Topics().Holds.HoldForBackup("the nightly backup")
		purge := b.erase(0)
		time.Sleep(2 * time.Minute)
		require.True(t, hasInBucket(t, b.store, secret), "the backup may need the other records of an evicted pack")
		hold.Release()
		b.awaitPurged(purge)
		require.False(t, hasInBucket(t, b.store, secret))
	})
}

func TestBucketErasureTakesTheDelayWhateverTheClockDoes(t *testing.T) {
	t.Parallel()
	for _, jump := range []time.Duration{0, 24 * time.Hour, -24 * time.Hour} {
		var skew atomic.Int64
		withHistory(t, 1, func(c *replica.Config) {
			c.Clock = func() time.Time { return time.Now().Add(time.Duration(skew.Load())) }
		}, func(t *testing.T, b *bucketCluster) {
			secret := b.written["a"][0]
			purge := b.erase(0)
			b.awaitSaved()
			skew.Store(int64(jump))
			time.Sleep(10 * time.Second)
			b.restartWith(b.adjust, b.up()...)
			time.Sleep(5 * time.Second)
			require.True(t, hasInBucket(t, b.store, secret), "a restore may still need it")
			require.Contains(t, b.unpurged(purge)[packer.BucketMember], "for 20s (delete_delay)")
			b.awaitPurged(purge)
			require.False(t, hasInBucket(t, b.store, secret))
			b.requireWhole()
		})
	}
}

func TestBucketOutageDoesNotProlongThePauseBetweenPurges(t *testing.T) {
	t.Parallel()
	withHistory(t, 1, nil, func(t *testing.T, b *bucketCluster) {
		l := b.leader().r
		b.setFault(func(context.Context, string, string, func() error) error { return errBucketAway })
		purge := b.erase(0)
		time.Sleep(2 * time.Minute)
		require.Less(t, l.Topics().View().Purged, purge)
		b.setFault(nil)
		b.awaitPurged(purge)

		require.Nil(t, b.put(100, "b"))
		require.NoError(t, l.DeleteTopic(t.Context(), "b", 0))
		b.until("purged again", func() bool { return l.Topics().View().Purged > purge })
	})
}

func TestBucketPacksAreIndexedCompactedAndExpire(t *testing.T) {
	t.Parallel()
	withHistory(t, 1, nil, func(t *testing.T, b *bucketCluster) {
		l, oldest := b.leader().r, b.oldestPack()
		for _, value := range []string{"<replaced>", "<current>"} {
			_, err := b.appendGroup(keyedPart("k", "key", value, nil))
			require.NoError(t, err)
		}
		b.awaitSaved()
		b.grow()
		b.awaitSaved()
		require.True(t, l.Topics().Packs.IsEvicted(l.Topics().View().Runs[1].Packs[0]))
		require.NoError(t, l.UpdateTopic(t.Context(), "k", keepsNewest, record.SetsKeys))
		b.until("compacted", func() bool { return !hasInBucket(t, b.store, "<replaced>") })
		histories{"key": {1}}.requireOn(b.cluster, "k")
		l.Retain(replica.Retain{Age: 10 * time.Second})
		b.until("expired", func() bool { return !b.has(oldest) })
		b.awaitSaved()
	})
}

func TestBucketIsAddedLeftAndMoved(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		none := func(c *replica.Config) { c.Bucket = bucket.Config{} }
		b := bootBucket(t, 3, buckettest.New("s3://b/logd"), none)
		roll := func(adjust func(*replica.Config)) {
			for _, n := range b.up() {
				b.restartWith(adjust, n)
				b.grow()
				time.Sleep(3 * time.Second)
			}
		}
		bringBack := func() {
			roll(evictsNothing)
			b.awaitSaved()
			for _, n := range b.up() {
				require.Zero(t, n.bucketReport().Evicted)
			}
		}
		b.grow()
		roll(nil)
		b.requireWhole()
		for _, other := range []bucket.Store{nil, buckettest.New("s3://b/typo")} {
			n := b.leader()
			_, err := replica.Open(replica.Config{
				ID: n.id, FS: n.fs.Crash(1), Dir: "data", Bucket: bucket.Config{Store: other},
				Dial: func(context.Context, string) (net.Conn, error) { return nil, net.ErrClosed },
			})
			require.ErrorContains(t, err, "has evicted records to s3://b/logd, so its bucket block must keep that url")
		}
		bringBack()
		roll(none)
		b.written.requireOn(b.cluster, "a", 0)
		b.store.Set(b.oldestPack(), nil)
		roll(nil)
		b.requireWhole()
		bringBack()
		b.store = buckettest.New("s3://b/moved")
		roll(evictsNothing)
		b.requireWhole()
	})
}
