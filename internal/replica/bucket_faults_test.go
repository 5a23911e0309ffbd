package replica_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/packer"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/bucket/buckettest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
)

var errStore = errors.New("503 from the store")

func failsAfter(d time.Duration) buckettest.Fault {
	return func(ctx context.Context, _, _ string, _ func() error) error {
		return cmp.Or(wait.Sleep(ctx, d), errStore)
	}
}

func delays(slow string, d time.Duration) buckettest.Fault {
	return func(ctx context.Context, op, _ string, effect func() error) error {
		if op == slow && wait.Sleep(ctx, d) != nil {
			return ctx.Err()
		}
		return effect()
	}
}

func TestBucketOutageFillsTheDisksAndEvictionFreesThem(t *testing.T) {
	t.Parallel()
	for nodes, hang := range map[int]time.Duration{3: 0, 1: time.Minute} {
		withHistory(t, nodes, nil, func(t *testing.T, b *bucketCluster) {
			b.setFault(failsAfter(hang))
			for _, n := range b.up() {
				b.setFree(n, 3*fullReserve)
			}
			require.NotNil(t, b.fill("a"))
			b.awaitFailure(errStore.Error())
			b.awaitLog("cannot use the bucket", errStore.Error())
			require.Positive(t, b.leader().bucketReport().PointAge)
			b.written.requireOn(b.cluster, "keep", 0)
			b.setFault(nil)
			b.until("resumed", func() bool { return b.put(1, "a") == nil })
			b.requireWhole()
			b.awaitLog("the bucket works again")
		})
	}
}

func TestBucketFreesAFullFollower(t *testing.T) {
	t.Parallel()
	withHistory(t, 3, nil, func(t *testing.T, b *bucketCluster) {
		full := b.followers()[0]
		b.setFault(failsAfter(0))
		for range 40 {
			b.grow()
		}
		time.Sleep(15 * time.Second)
		b.until("behind", func() bool { // it may free some of its log first
			b.setFree(full, 0)
			b.settle()
			_ = full.r.SpendLastRecords() // it may be refusing already
			b.grow()
			time.Sleep(5 * time.Second)
			return full.r.Stats().Next < b.leader().r.Stats().Next
		})
		b.setFault(nil)
		b.until("caught up", func() bool { return full.r.Stats().Next == b.leader().r.Stats().Next })
		b.requireWhole()
	})
}

func TestBucketThrottlingOnlySlowsUploads(t *testing.T) {
	t.Parallel()
	withHistory(t, 1, nil, func(_ *testing.T, b *bucketCluster) {
		var tokens atomic.Int64
		b.setFault(func(_ context.Context, op, _ string, effect func() error) error {
			if op == "put" && tokens.Add(-1) < 0 {
				return errStore
			}
			time.Sleep(time.Millisecond)
			return effect()
		})
		for range 6 {
			b.grow()
			time.Sleep(7 * time.Second)
		}
		b.awaitFailure(errStore.Error())
		b.until("uploaded", func() bool { tokens.Store(5); return b.leader().bucketReport().PointAge == 0 })
		b.setFault(nil)
		b.requireWhole()
	})
}

func TestBucketThatIsSlowGetsPointsUnderSteadyChanges(t *testing.T) {
	t.Parallel()
	withHistory(t, 1, func(c *replica.Config) { c.FlushAge = time.Millisecond }, func(t *testing.T, b *bucketCluster) {
		b.setFault(delays("put", 2*time.Second))
		points := map[time.Time]bool{}
		b.until("three more points", func() bool {
			b.written.write(b.cluster, 1, "a")
			n := record.Offset(len(b.written["a"]))
			b.erase(max(n, 12) - 12)
			time.Sleep(750 * time.Millisecond)
			require.Empty(t, b.leader().bucketReport().Failure)
			restorePoint(t, b.store)
			points[b.leader().bucketReport().PointAt] = true
			return len(points) > 3
		})
		b.requireWhole()
	})
}

func TestBucketThatIsSlowBrakesNoKeys(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	if testutil.Race {
		t.Skip("it needs most of a million keys")
	}
	testutil.Bubble(t, func(t *testing.T) {
		b := newBucketCluster(t, buckettest.New("s3://b/logd"), nil)
		b.adjust = func(c *replica.Config) { c.FS, c.SegmentBytes, c.Reserve = b.node(c.ID).fs, 8<<20, 0 }
		b.boot(1)
		l := b.leader()
		require.NoError(t, l.r.CreateTopic(t.Context(), "k", keepsHistory, 0))
		require.Nil(t, b.put(localBytes, "a", "b"))
		b.awaitSaved()
		b.setFault(delays("get", 10*time.Second))
		b.erase(0)
		time.Sleep(2 * time.Second)
		batch := noisyKeys(b.random, "k", 0, 10_000, 0)
		for range catalog.MaxUnpackedKeys * 4 / 5 / batch.Count {
			_, err := l.submitAndWait(batch)
			require.NoError(t, err)
		}
		b.until("given way", func() bool { return strings.Contains(l.r.Stats().Packs.Failure, "has given way to a flush") })
		b.until("flushed", func() bool { return l.r.Stats().Packs.UnpackedKeys < catalog.KeysToFlush })
		b.until("rewritten", func() bool { return l.r.Topics().View().Purged > 0 })
	})
}

func TestBucketWithCutListingsStillGetsPoints(t *testing.T) {
	t.Parallel()
	withHistory(t, 1, nil, func(t *testing.T, b *bucketCluster) {
		l := b.leader()
		b.clients[l.id].CutListings.Store(1)
		purge := b.erase(0)
		b.awaitFailure("list s3://b/logd/packs/: unexpected EOF")
		b.grow()
		time.Sleep(30 * time.Second)
		require.Equal(t, l.r.Stats().Next, restorePoint(t, b.store).Next)
		require.Contains(t, b.unpurged(purge)[packer.BucketMember], "cannot be cleaned: list")
		b.clients[l.id].CutListings.Store(0)
		b.awaitPurged(purge)
		b.requireWhole()
	})
}

// withDamage runs a test for a missing, a short and a corrupt object.
func withDamage(t *testing.T, nodes int, adjust func(*replica.Config), test func(_ *testing.T, _ *bucketCluster, damage func(name string))) {
	for kind, change := range map[string]func([]byte) []byte{
		"missing": func([]byte) []byte { return nil },
		"short":   func(b []byte) []byte { return b[:len(b)/2] },
		"corrupt": func(b []byte) []byte { b[len(b)/2] ^= 0x40; return b },
	} {
		t.Run(kind, func(t *testing.T) {
			withHistory(t, nodes, adjust, func(t *testing.T, b *bucketCluster) {
				test(t, b, func(name string) { b.store.Set(name, change(bytes.Clone(b.store.Objects()[name]))) })
			})
		})
	}
}

func (n *node) readFirst(topic string) error {
	t, err := n.r.Topics().Find(topic)
	if err == nil {
		_, err = n.r.Topics().Records.Read(t, 0, 1, func(n int) []byte { return make([]byte, n) })
	}
	return err
}

func TestBucketObjectIsRepairedBeforeEviction(t *testing.T) {
	t.Parallel()
	withDamage(t, 1, evictsNothing, func(t *testing.T, b *bucketCluster, damage func(string)) {
		damage(b.oldestPack())
		b.restartWith(nil, b.up()...)
		b.until("evicted", func() bool { return b.leader().bucketReport().Evicted > 0 })
		require.NoError(t, b.leader().readFirst("a"), "the last copy is gone")
		b.awaitLog("has uploaded it again", b.oldestPack())
		b.requireWhole()
	})
}

func TestBucketObjectIsRepairedFromAPeer(t *testing.T) {
	t.Parallel()
	withDamage(t, 2, evictsNothing, func(t *testing.T, b *bucketCluster, damage func(string)) {
		n := b.followers()[0]
		b.restartWith(nil, n)
		b.until("evicted", func() bool { return n.bucketReport().Evicted > 0 })
		damage(b.oldestPack())
		require.ErrorContains(t, n.readFirst("a"), "bucket")
		b.awaitLog("has uploaded it again", b.oldestPack())
		b.requireWhole()
	})
}

func TestBucketObjectWithoutACopyIsPutBackOrTrimmed(t *testing.T) {
	t.Parallel()
	for _, isPutBack := range []bool{true, false} {
		withDamage(t, 1, nil, func(t *testing.T, b *bucketCluster, damage func(string)) {
			l, name, before := b.leader(), b.oldestPack(), b.store.Objects()
			damage(name)
			require.Error(t, l.readFirst("a"))
			b.awaitLog("no node has an intact copy", name, "restore an earlier version", "logd recover -accept-damage", "logd topic trim -before 1 a")
			require.ErrorContains(t, l.readFirst("a"), "no node has this file")
			require.Equal(t, 1, l.bucketReport().BadObjects)
			b.grow()
			b.until("a further point", func() bool { return l.bucketReport().PointAge == 0 })
			if isPutBack {
				b.store.Set(name, before[name])
				b.requireWhole()
				return
			}
			require.NoError(t, l.r.TrimTopic(t.Context(), "a", 0, 1))
			b.awaitSaved()
			b.written.requireOn(b.cluster, "a", 1)
		})
	}
}

func TestBucketKeepsItsPointIfANewFileIsLost(t *testing.T) {
	t.Parallel()
	withHistory(t, 1, evictsNothing, func(t *testing.T, b *bucketCluster) {
		l, old := b.leader(), b.oldestPack()
		b.setFault(failsAfter(0))
		b.erase(0)
		b.until("rewritten", func() bool { return b.oldestPack() != old })
		require.NoError(t, l.fs.Remove("data/"+b.oldestPack()))
		b.setFault(nil)
		b.awaitFailure("uploads wait until a lost file is put back or trimmed away")
		time.Sleep(time.Minute)
		restorePoint(t, b.store)
		require.NoError(t, l.r.TrimTopic(t.Context(), "a", 0, 1))
		b.awaitSaved()
	})
}

func TestBucketHeadIsWrittenAgain(t *testing.T) {
	t.Parallel()
	withDamage(t, 1, nil, func(_ *testing.T, b *bucketCluster, damage func(string)) {
		damage(bucket.HeadName)
		if b.has(bucket.HeadName) {
			b.awaitFailure("delete it, and the leader writes another")
			b.store.Set(bucket.HeadName, nil)
		}
		b.until("written", func() bool { return b.has(bucket.HeadName) })
		b.requireWhole()
	})
}

func TestBucketPointOfAnIdleClusterIsWrittenAgain(t *testing.T) {
	t.Parallel()
	for _, blob := range []string{"-manifest-", "-state-"} {
		withDamage(t, 1, nil, func(_ *testing.T, b *bucketCluster, damage func(string)) {
			purge := b.erase(0)
			b.awaitSaved()
			for name := range b.store.Objects() {
				if strings.Contains(name, blob) {
					damage(name)
				}
			}
			b.awaitLog("the restore point is damaged; the leader writes another", blob)
			b.awaitPurged(purge)
			b.requireWhole()
		})
	}
}

func TestBucketThatWasEmptiedIsNotClaimed(t *testing.T) {
	t.Parallel()
	withHistory(t, 1, nil, func(t *testing.T, b *bucketCluster) {
		for name := range b.store.Objects() {
			b.store.Set(name, nil)
		}
		b.awaitFailure("is empty, but this node has evicted records")
		require.NoError(t, b.leader().r.TrimTopic(t.Context(), "a", 0, 1))
		b.awaitSaved()
	})
}

// The simulation checks the same for each point, also with pinned jobs.
func TestBucketPointHasWhatItsStateRetains(t *testing.T) {
	t.Parallel()
	withHistory(t, 1, nil, func(t *testing.T, b *bucketCluster) {
		b.setFault(delays("put", time.Second))
		l := b.leader().r
		b.written.write(b.cluster, 1, "trimmed", "deleted")
		b.until("packed", func() bool { return l.Topics().View().Packed == l.Stats().Next })
		require.NoError(t, errors.Join(l.TrimTopic(t.Context(), "trimmed", 0, 3), l.DeleteTopic(t.Context(), "deleted", 0)))
		b.until("published", func() bool { return restorePoint(t, b.store).Next == l.Stats().Next })
		for _, name := range []string{"trimmed", "deleted"} {
			topic, ok := restorePoint(t, b.store).Topic(name)
			require.True(t, ok && topic.Floor < topic.PositionAfter && hasInBucket(t, b.store, fmt.Sprintf("<%s 0>", name)), name)
		}
	})
}
