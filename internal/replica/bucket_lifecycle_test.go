package replica_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/bucket/buckettest"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

const (
	ruleAge    = 30 * 24 * time.Hour
	withinRule = ruleAge / 2
	beyondRule = ruleAge * 2
)

// ruledCluster has a bucket with a lifecycle rule.
type ruledCluster struct {
	*bucketCluster
	expiry   atomic.Pointer[bucket.Expiry] // of all objects; nil: the requests fail
	requests atomic.Int64
}

type ruledStore struct {
	bucket.Store
	cluster *ruledCluster
}

func (s ruledStore) Expiry(_ context.Context, name string) (bucket.Expiry, error) {
	s.cluster.requests.Add(1)
	switch expiry := s.cluster.expiry.Load(); {
	case expiry == nil:
		return bucket.Expiry{}, errStore
	case !s.cluster.has(name):
		return bucket.Expiry{}, bucket.ErrNotFound
	default:
		return *expiry, nil
	}
}

func withLifecycleRule(t *testing.T, nodes int, test func(*testing.T, *ruledCluster)) {
	testutil.Bubble(t, func(t *testing.T) {
		b := new(ruledCluster)
		b.addRule()
		b.bucketCluster = newBucketCluster(t, buckettest.New("s3://b/logd"), func(c *replica.Config) { c.Bucket.Store = ruledStore{c.Bucket.Store, b} })
		b.boot(nodes)
		test(t, b)
	})
}

func (b *ruledCluster) addRule() {
	b.expiry.Store(&bucket.Expiry{Rule: "logs-30d", At: time.Now().Add(ruleAge).UTC()})
}

func (b *ruledCluster) removeRule() { b.expiry.Store(new(bucket.Expiry)) }

func (b *ruledCluster) awaitEvicted() {
	b.t.Helper()
	for _, n := range b.up() {
		b.until("evicted", func() bool { return n.bucketReport().Evicted > 0 && n.bucketReport().Lifecycle.Warning() == "" })
	}
}

// requireSurvivesRule waits until the nodes have all packs, and then lets the rule delete their objects.
func (b *ruledCluster) requireSurvivesRule() {
	b.t.Helper()
	for _, n := range b.up() {
		b.until("kept", func() bool {
			r := n.bucketReport()
			return r.Evicted == 0 && strings.Contains(r.Lifecycle.Warning(), "keeps them on its disk")
		})
	}
	b.awaitLog("[ERROR]", "lifecycle rule", "logs-30d")
	for name := range b.store.Objects() {
		if strings.HasSuffix(name, ".pack") {
			b.store.Set(name, nil)
		}
	}
	b.written.requireOn(b.cluster, "a", 0)
}

func TestBucketLifecycleRuleAllowsEvictionOnlyAfterRetention(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		topic      record.TopicConfig
		clusterAge time.Duration
		evicts     bool
	}{
		"no age":              {},
		"shorter age":         {topic: record.TopicConfig{RetainAge: withinRule}, evicts: true},
		"nearly the same age": {topic: record.TopicConfig{RetainAge: ruleAge - time.Minute}},
		"longer age":          {topic: record.TopicConfig{RetainAge: beyondRule}, clusterAge: withinRule},
		"shorter cluster age": {clusterAge: withinRule, evicts: true},
		"longer cluster age":  {clusterAge: beyondRule},
		"only a size":         {topic: record.TopicConfig{RetainSize: 1 << 30}, clusterAge: withinRule},
		"keep_unfinished":     {topic: record.TopicConfig{RetainAge: withinRule, RetainSize: 1 << 30, KeepUnfinished: true}},
	} {
		t.Run(name, func(t *testing.T) {
			withLifecycleRule(t, 1, func(t *testing.T, b *ruledCluster) {
				l := b.leader()
				l.r.Retain(replica.Retain{Age: c.clusterAge})
				require.NoError(t, l.r.CreateTopic(t.Context(), "brief", record.TopicConfig{RetainAge: time.Hour}, 0))
				require.NoError(t, l.r.CreateTopic(t.Context(), "a", c.topic, 0))
				require.Nil(t, b.put(localBytes, "brief", "a"))
				b.awaitSaved()
				require.Len(t, l.r.Topics().View().Runs[0].Packs, 1, "the topics share a pack")
				require.Equal(t, "logs-30d", l.bucketReport().Lifecycle.First.Rule)
				if c.evicts {
					b.awaitEvicted()
				} else {
					b.requireSurvivesRule()
				}
			})
		})
	}
}

func TestBucketLifecycleRuleBringsEvictedPacksBack(t *testing.T) {
	t.Parallel()
	update := func(c record.TopicConfig, fields record.TopicFields) func(*ruledCluster) {
		return func(b *ruledCluster) { require.NoError(b.t, b.leader().r.UpdateTopic(b.t.Context(), "a", c, fields)) }
	}
	for name, change := range map[string]func(*ruledCluster){
		"raised age":      update(record.TopicConfig{RetainAge: beyondRule}, record.SetsRetainAge),
		"removed age":     update(record.TopicConfig{}, record.SetsRetainAge),
		"keep_unfinished": update(record.TopicConfig{RetainSize: 1 << 30, KeepUnfinished: true}, record.SetsRetainSize|record.SetsKeepUnfinished),
		"shortened rule": func(b *ruledCluster) {
			b.expiry.Store(&bucket.Expiry{Rule: "logs-30d", At: time.Now().Add(withinRule / 2)})
		},
		"unreadable date": func(b *ruledCluster) { b.expiry.Store(&bucket.Expiry{Rule: "logs-30d"}) },
	} {
		t.Run(name, func(t *testing.T) {
			withLifecycleRule(t, 2, func(t *testing.T, b *ruledCluster) {
				require.NoError(t, b.leader().r.CreateTopic(t.Context(), "a", record.TopicConfig{RetainAge: withinRule}, 0))
				b.grow()
				b.awaitEvicted()
				b.restartWith(b.adjust, b.followers()...)
				change(b)
				b.requireSurvivesRule()
			})
		})
	}
}

func TestBucketLifecycleRuleIsAddedAndRemoved(t *testing.T) {
	t.Parallel()
	withLifecycleRule(t, 1, func(t *testing.T, b *ruledCluster) {
		b.removeRule()
		for range 6 {
			b.grow()
			b.awaitSaved()
		}
		b.awaitEvicted()
		l := b.leader()
		b.setFree(l, 2*fullReserve)
		time.Sleep(2 * time.Second)
		b.addRule()
		b.awaitLog("logs-30d", "This node lacks", "the rest may be lost")
		b.requests.Store(0)
		time.Sleep(20 * time.Second)
		require.LessOrEqual(t, b.requests.Load(), int64(4*3), "only samples follow the survey")
		require.Equal(t, l.bucketReport().Evicted, l.bucketReport().Lifecycle.Evicted)
		require.Positive(t, l.bucketReport().Evicted, "downloads leave space for the log")

		b.setFree(l, diskBytes/2)
		b.requireSurvivesRule()
		b.awaitLog("has uploaded it again")
		b.removeRule()
		b.awaitEvicted()
		b.requireWhole()
		require.Zero(t, l.bucketReport().Lifecycle)
	})
}

// The next sample is minutes away, so only the request before the eviction can find the rule.
func TestBucketLifecycleRuleIsCheckedAtEachEviction(t *testing.T) {
	t.Parallel()
	withLifecycleRule(t, 1, func(t *testing.T, b *ruledCluster) {
		ruled := b.adjust
		b.removeRule()
		b.restartWith(func(c *replica.Config) {
			ruled(c)
			c.Bucket.PointInterval = time.Hour
		}, b.up()...)
		require.Nil(t, b.put(100, "a"))
		b.until("sampled", func() bool { return b.requests.Load() > 0 })
		b.expiry.Store(nil)
		b.grow()
		b.awaitFailure(errStore.Error())
		require.Zero(t, b.leader().bucketReport().Evicted)
		b.addRule()
		b.requireSurvivesRule()
		require.Empty(t, b.log.With("This node lacks"), "a pack was evicted, and fetched again")
	})
}
