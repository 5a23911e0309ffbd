package replica_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/bucket/buckettest"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

// moveToACopyOfPacks does what a single node is told to do to keep its disk. The copy lacks the omitted objects.
func (b *bucketCluster) moveToACopyOfPacks(omitted ...string) {
	n := b.leader()
	require.NoError(b.t, n.stop())
	objects := b.store.Objects()
	for _, name := range omitted {
		delete(objects, name)
	}
	b.store = buckettest.New("s3://b/copy")
	for name, data := range objects {
		if strings.HasPrefix(name, bucket.PacksDir) {
			b.store.Set(name, data)
		}
	}
	require.NoError(b.t, n.fs.Remove("data/"+pack.EvictedFile))
	n.start()
}

// copyOfDisk returns a cluster on a snapshot of a single node's disk. It has yet to start.
func (b *bucketCluster) copyOfDisk(t *testing.T) *bucketCluster {
	old := newBucketCluster(t, b.store, nil)
	old.add(nodeID(1)).fs = b.leader().fs.Crash(1)
	old.written["a"] = append(old.written["a"], b.written["a"]...)
	return old
}

func (b *bucketCluster) requireEmptyLogError(text string) {
	b.t.Helper()
	_, err := b.leader().r.Submit(replica.Batch{Timestamp: 1, Count: 1, Parts: []record.Part{{Topic: "a", Count: 1, Records: replica.Framed("x")}}})
	require.ErrorAs(b.t, err, new(*replica.EmptyLogError))
	require.ErrorContains(b.t, err, text)
	for _, n := range b.up() {
		require.Contains(b.t, n.r.View().EmptyLog, text)
		require.Zero(b.t, n.r.Stats().Next)
	}
}

func TestBucketStopsEmptyDisks(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(*buckettest.Memory){
		"intact head":  func(*buckettest.Memory) {},
		"no head":      func(m *buckettest.Memory) { m.Set(bucket.HeadName, nil) },
		"corrupt head": func(m *buckettest.Memory) { m.Set(bucket.HeadName, []byte("{")) },
	} {
		t.Run(name, func(t *testing.T) {
			withHistory(t, 1, nil, func(t *testing.T, b *bucketCluster) {
				b.close()
				damage(b.store)
				before := b.store.Objects()
				empty := bootBucket(t, 3, b.store, nil)
				empty.awaitLog("the log is empty", "another prefix")
				time.Sleep(5 * time.Second)
				empty.setFault(failsAfter(0)) // an outage does not undo the finding
				time.Sleep(15 * time.Second)
				empty.requireEmptyLogError("logd restore -take-over -from s3://b/logd")
				require.Equal(t, before, b.store.Objects())

				empty.store = buckettest.New("s3://b/another")
				empty.restartWith(nil, empty.up()...)
				empty.grow()
				empty.requireWhole()
			})
		})
	}
}

func TestBucketStopsADiskFromBeforeTheFirstRecord(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		b := bootBucket(t, 1, buckettest.New("s3://b/logd"), nil)
		b.awaitSaved()
		old := b.copyOfDisk(t)
		b.restartWith(nil, b.up()...)
		b.grow() // its own restore point does not stop an empty log
		b.awaitSaved()
		b.close()
		old.node(nodeID(1)).start()
		time.Sleep(15 * time.Second)
		old.requireEmptyLogError("logd restore -take-over")
	})
}

func TestBucketOutageDelaysOnlyAnEmptyLog(t *testing.T) {
	t.Parallel()
	for _, hang := range []time.Duration{0, time.Hour} {
		testutil.Bubble(t, func(t *testing.T) {
			away := func(c *replica.Config) { c.Bucket.Store.(*buckettest.Memory).SetFault(failsAfter(hang)) }
			b := bootBucket(t, 1, buckettest.New("s3://b/logd"), away)
			time.Sleep(time.Minute)
			b.requireEmptyLogError("first looks for a restore point")
			b.restartWith(func(c *replica.Config) { c.Bucket.Store.(*buckettest.Memory).SetFault(nil) }, b.up()...)
			time.Sleep(2 * time.Second)
			require.Empty(t, b.leader().r.View().EmptyLog)
			b.grow()
			b.restartWith(away, b.up()...)
			require.Empty(t, b.leader().r.View().EmptyLog)
		})
	}
}

func TestBucketSurvivesAnOlderDiskAndTheLossOfItsHead(t *testing.T) {
	t.Parallel()
	withHistory(t, 1, nil, func(t *testing.T, b *bucketCluster) {
		old := b.copyOfDisk(t)
		b.grow()
		b.awaitSaved()
		newer := b.leader().r.Stats()
		b.close()

		old.node(nodeID(1)).start()
		old.awaitLog("The bucket may be newer", "logd restore")
		for old.leader().r.Stats().AppliedIndex <= newer.AppliedIndex {
			require.Nil(t, old.put(1, "a"))
		}
		require.Greater(t, old.leader().r.Stats().Term, newer.Term)
		b.store.Set(bucket.HeadName, nil)
		b.store.Set(bucket.ConflictName, nil)
		before := b.store.Objects()
		old.awaitFailure("a restore point that this cluster does not know")
		old.moveToACopyOfPacks()
		old.requireWhole()
		require.Equal(t, before, b.store.Objects())
	})
}

func TestBucketIsClaimedAgainAfterFailedWritesOfTheHead(t *testing.T) {
	t.Parallel()
	withHistory(t, 1, nil, func(_ *testing.T, b *bucketCluster) {
		late := make(chan func() error, 1000)
		b.setFault(withholds("replace", bucket.HeadName, late))
		b.grow()
		b.awaitFailure("the head lacks the new restore point") // but the prefix has its parts
		b.store.Set(bucket.HeadName, nil)
		b.until("tried to claim", func() bool { return b.leader().r.Topics().View().Bucket.PointIndex == 0 })
		b.restartWith(nil, b.up()...)
		b.requireWhole()
	})
}

func TestBucketCopyWithoutAnEvictedPackIsNotClaimed(t *testing.T) {
	t.Parallel()
	withHistory(t, 1, nil, func(t *testing.T, b *bucketCluster) {
		name := b.oldestPack()
		data := b.store.Objects()[name]
		b.moveToACopyOfPacks(name)
		b.awaitLog("lacks packs that this node has evicted", name, "logd topic trim -before 1 a")
		require.False(t, b.has(bucket.HeadName))
		b.store.Set(name, data)
		b.until("claimed", func() bool { return b.has(bucket.HeadName) })
		b.requireWhole()
	})
}
