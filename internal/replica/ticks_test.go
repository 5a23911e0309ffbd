package replica_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

func (c *cluster) produceWithID(id byte) replica.Result {
	p, err := c.leader().r.Submit(replica.WithKey(batchOf("paid"), record.Key{id}))
	require.NoError(c.t, err)
	res, err := p.Result()
	require.NoError(c.t, err)
	return res
}

// No leader lasts for the time between two ticks, and the clocks jump by days.
func TestRequestIDsExpireOnTimeThroughElections(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		const age = 3 * time.Minute
		var jump atomic.Int64
		metrics := prometheus.NewRegistry()
		c := boot(t, 3, func(cfg *replica.Config) {
			cfg.TopicLimits.RequestIDAge = age
			cfg.Clock = func() time.Time { return time.Now().Add(time.Duration(jump.Load())) }
			if cfg.ID == nodeID(1) {
				cfg.Registerer = metrics
			}
		})
		gauge := func(name string) float64 {
			families, err := metrics.Gather()
			require.NoError(t, err)
			for _, f := range families {
				if f.GetName() == "logd_replica_"+name {
					return f.GetMetric()[0].GetGauge().GetValue()
				}
			}
			return -1
		}
		time.Sleep(50 * time.Second)
		c.produceWithID(1)
		began := time.Now()
		for time.Sleep(2 * time.Second); gauge("request_ids") == 1; time.Sleep(5 * time.Second) {
			require.Less(t, time.Since(began), age+time.Minute)
			jump.Add(int64(48 * time.Hour))
			c.followers()[0].r.TakeOver(c.leader().r)
		}
		require.Greater(t, time.Since(began), age)
		require.Greater(t, c.leader().r.View().Term, uint64(20))
		require.EqualValues(t, 2, c.leader().r.Ticks(), "one dates the id, and one removes it")
		require.InDelta(t, age.Seconds(), gauge("request_id_window_seconds"), 0)
		require.True(t, c.produceWithID(1).Duplicate, "the newest ids stay at any age")
		c.awaitEqual()
	})
}

func TestALowDiskGetsNoTicks(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		d := bootDisks(t)
		d.produceWithID(1)
		for want, free := range []int64{diskReserve / 2, diskBytes / 2} {
			for _, n := range d.up() {
				d.setFree(n, free)
			}
			time.Sleep(2 * time.Minute)
			require.EqualValues(t, want, d.leader().r.Ticks())
		}
	})
}
