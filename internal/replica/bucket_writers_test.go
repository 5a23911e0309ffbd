package replica_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/bucket/buckettest"
	"github.com/logd-io/logd/internal/testutil"
)

// withholds fails some calls, and passes on their effects.
func withholds(held, prefix string, late chan<- func() error) buckettest.Fault {
	return func(_ context.Context, op, name string, effect func() error) error {
		if op != held || !strings.HasPrefix(name, prefix) {
			return effect()
		}
		late <- effect
		return errStore
	}
}

func TestBucketHeadSurvivesLostResponsesAndLateWrites(t *testing.T) {
	t.Parallel()
	withHistory(t, 1, nil, func(t *testing.T, b *bucketCluster) {
		b.setFault(func(_ context.Context, op, _ string, effect func() error) error {
			if err := effect(); op != "replace" {
				return err
			}
			return errStore
		})
		b.grow()
		b.requireWhole()

		late := make(chan func() error, 100)
		b.setFault(withholds("replace", bucket.HeadName, late))
		b.grow()
		b.awaitLog("the head lacks the new restore point", errStore.Error())
		b.erase(1)
		time.Sleep(time.Minute)
		require.NoError(t, (<-late)())
		restorePoint(t, b.store)
		b.setFault(nil)
		b.requireWhole()
		require.ErrorIs(t, (<-late)(), bucket.ErrChanged)
	})
}

func TestBucketToleratesADeposedLeader(t *testing.T) {
	t.Parallel()
	for op, prefix := range map[string]string{"put": bucket.PacksDir, "replace": bucket.HeadName, "load": bucket.HeadName} {
		withHistory(t, 3, nil, func(t *testing.T, b *bucketCluster) {
			old, stalled, resume := b.leader(), make(chan bool, 100), make(chan struct{})
			b.clients[old.id].SetFault(func(ctx context.Context, o, name string, effect func() error) error {
				if o == op && strings.HasPrefix(name, prefix) {
					stalled <- true
					select {
					case <-resume:
					case <-ctx.Done():
					}
				}
				return effect()
			})
			b.grow()
			<-stalled
			b.partition(old)
			b.until("deposed", func() bool { return b.leader() != old })
			secret := b.written["a"][1]
			purge := b.erase(1)
			b.until("swept", func() bool { return b.leader().r.Topics().View().Bucket.Purged >= purge })
			close(resume)
			b.settle()
			require.False(t, b.has(bucket.ConflictName), "a false conflict")
			require.Equal(t, op == "put", hasInBucket(t, b.store, secret))
			b.heal()
			b.until("swept again", func() bool { return !hasInBucket(t, b.store, secret) })
			b.awaitPurged(purge)
			b.requireWhole()
		})
	}
}

func TestBucketRefusesAStranger(t *testing.T) {
	t.Parallel()
	withHistory(t, 1, nil, func(t *testing.T, b *bucketCluster) {
		before, stranger := b.store.Objects(), bootBucket(t, 1, b.store, func(c *replica.Config) { c.Bucket = bucket.Config{} })
		stranger.grow()
		stranger.restartWith(nil, stranger.up()...)
		stranger.awaitFailure("belongs to the cluster " + testCluster + ", so this one uploads nothing")
		require.Equal(t, before, b.store.Objects())
		b.setFault(failsAfter(0))
		b.store.Set(bucket.HeadName, nil)
		stranger.awaitFailure("has no head, but packs of another cluster")
		b.setFault(nil)
		b.grow()
		b.requireWhole()
	})
}

func TestBucketStopsForAClonedDisk(t *testing.T) {
	t.Parallel()
	for survivor := range 2 {
		withHistory(t, 1, nil, func(t *testing.T, b *bucketCluster) {
			clone := newBucketCluster(t, b.store, nil)
			clone.add(nodeID(1)).fs, clone.written["a"] = b.leader().fs.Crash(1), []string{b.written["a"][0]}
			b.erase(0)
			b.awaitSaved()
			clone.node(nodeID(1)).start()
			clone.awaitFailure("another writer")
			b.awaitFailure("delete only the object conflict")
			both := []*bucketCluster{b, clone}
			for _, c := range both {
				evicted := c.leader().bucketReport().Evicted
				c.grow()
				time.Sleep(30 * time.Second)
				require.True(t, c.leader().bucketReport().IsConflict)
				require.Equal(t, evicted, c.leader().bucketReport().Evicted)
				c.written.requireOn(c.cluster, "a", 0)
			}
			both[1-survivor].close()
			if both[survivor] == clone {
				clone.moveToACopyOfPacks()
			} else {
				b.store.Set(bucket.ConflictName, nil)
			}
			time.Sleep(time.Minute)
			both[survivor].requireWhole()
		})
	}
}

func TestBucketThatIgnoresConditionsIsRefused(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		b := bootBucket(t, 1, buckettest.New("s3://b/logd"), nil)
		b.setFault(func(_ context.Context, _, _ string, effect func() error) error {
			if err := effect(); !errors.Is(err, bucket.ErrChanged) {
				return err
			}
			return nil
		})
		b.grow()
		b.awaitLog(bucket.ErrIgnoresConditions.Error())
		require.False(t, b.has(bucket.HeadName))
	})
}
