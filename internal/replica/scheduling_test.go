package replica_test

import (
	"bytes"
	"context"
	"fmt"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

var scheduledQueue = record.Consumer{Topic: record.DefaultTopic, Name: "mail", Queue: true}

func (n *node) setSchedule(t testing.TB, name record.Consumer, c record.QueueConfig) {
	change := dispatch.Change{Op: entry.Ensure, QueueConfig: c, Fields: record.SetsRateLimit | record.SetsCron | record.SetsCronZone}
	_, err := n.r.Consumers().Change(t.Context(), dispatch.Caller{}, name, change)
	assert.NoError(t, err)
}

// appendJobs appends jobs of about a hundred bytes to the default topic.
func (n *node) appendJobs(t testing.TB, count int, priority record.Priority) {
	job := record.AppendHeader(nil, "padding", fmt.Sprintf("%90d", 0))
	part := record.Part{Topic: record.DefaultTopic, Count: uint32(count), Records: bytes.Repeat(record.AppendToBatch(nil, job), count)}
	if priority != 0 {
		part.Schedule(priority.Stored())
	}
	p, err := n.r.Submit(replica.Batch{Count: part.Count, Parts: []record.Part{part}, Timestamp: time.Now().UnixNano()})
	require.NoError(t, err)
	res, err := p.Result()
	require.NoError(t, err)
	require.NoError(t, res.Parts[0].Err)
}

// drainQueue takes jobs by a receive and then by acks, until it gets none. It reports the size of each response.
func drainQueue(ctx context.Context, d *dispatch.Dispatcher, ask dispatch.ReceiveRequest, note func(jobs int)) {
	got, _, _ := d.Receive(ctx, dispatch.Caller{}, scheduledQueue, ask)
	for len(got) > 0 {
		note(len(got))
		f := dispatch.Finish{Queue: scheduledQueue, Next: ask.Max}
		for _, job := range got {
			f.Receipts = append(f.Receipts, job.Receipt.Token())
		}
		d.Finish(ctx, "", &f)
		got = f.Deliveries
	}
}

// replaceLeader ends a leadership at a whole second, when a tick may be in flight.
func (c *cluster) replaceLeader(round int) {
	old := c.leader()
	time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(3*time.Second - time.Millisecond)))
	if round%3 == 1 {
		c.partition(old) // it will store a tick that it cannot commit
		time.Sleep(time.Millisecond)
	}
	time.Sleep(time.Millisecond)
	if round%3 == 2 {
		c.followers()[0].r.TakeOver(old.r)
		return
	}
	old.losePower(uint64(round))
	c.heal()
	old.start()
}

func TestNoTickRepeatsThroughLeaderKills(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := boot(t, 3, nil)
		c.leader().setSchedule(t, scheduledQueue, record.QueueConfig{Cron: "@every 1s"})
		for round := range 12 {
			c.replaceLeader(round)
		}
		time.Sleep(10*time.Second + time.Millisecond)
		end := time.Now().UTC()
		c.leader().setSchedule(t, scheduledQueue, record.QueueConfig{})
		c.awaitEqual()
		_, records := c.leader().read()
		ticks := regexp.MustCompile(`\d\d:\d\d:\d\d`).FindAllString(fmt.Sprint(records), -1)
		require.Greater(t, len(ticks), 30)
		require.IsIncreasing(t, ticks)
		for i := range 5 {
			require.Contains(t, ticks, end.Add(-time.Duration(i)*time.Second).Format(time.TimeOnly), "a stable leader ticks on time")
		}
	})
}

func TestTheRateHoldsThroughLeaderKills(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		const perSecond = 10
		c := boot(t, 3, nil)
		c.leader().setSchedule(t, scheduledQueue, record.QueueConfig{RateLimit: perSecond})
		c.leader().appendJobs(t, 1000, 0)
		time.Sleep(5 * time.Second) // fills the bucket

		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		var workers sync.WaitGroup
		var mu sync.Mutex
		var leases []time.Time
		note := func(jobs int) {
			mu.Lock()
			defer mu.Unlock()
			leases = append(leases, slices.Repeat([]time.Time{time.Now()}, jobs)...)
		}
		// Every node has workers, so a deposed leader and its successor are both asked.
		for _, n := range slices.Repeat(c.up(), 2) {
			workers.Go(func() {
				for ; ctx.Err() == nil; time.Sleep(30 * time.Millisecond) {
					if r := c.reach(n.id, n.id); r != nil {
						drainQueue(ctx, r.Consumers(), dispatch.ReceiveRequest{Max: 50, Wait: time.Second}, note)
					}
				}
			})
		}
		const rounds = 9
		for round := range rounds {
			c.replaceLeader(round)
		}
		stop()
		workers.Wait()
		require.Greater(t, len(leases), rounds*2*perSecond)
		for i, from := range leases {
			for n, to := range leases[i:] {
				if allowed := (to.Sub(from) + time.Second + time.Microsecond).Seconds() * perSecond; float64(n+1) > allowed {
					t.Fatalf("%d leases began within %s", n+1, to.Sub(from))
				}
			}
		}
	})
}

// BenchmarkPriorities appends jobs in batches of 64, and lets 16 workers finish them, on the real filesystem.
func BenchmarkPriorities(b *testing.B) {
	for _, levels := range []int{0, 1, 9} {
		b.Run(fmt.Sprintf("levels=%d", levels), func(b *testing.B) {
			const batches, batchSize = 100, 64
			l := benchLeader(b)
			l.setSchedule(b, scheduledQueue, record.QueueConfig{})
			var finished atomic.Int64
			defer testutil.ReportCPU(b)()
			for b.Loop() {
				for i := range batches {
					l.appendJobs(b, batchSize, record.Priority(min(levels, 1+i%9)))
				}
				var workers sync.WaitGroup
				for range 16 {
					workers.Go(func() {
						drainQueue(b.Context(), l.r.Consumers(), dispatch.ReceiveRequest{Max: 1}, func(jobs int) { finished.Add(int64(jobs)) })
					})
				}
				workers.Wait()
			}
			require.EqualValues(b, b.N*batches*batchSize, finished.Load())
			b.ReportMetric(float64(finished.Load())/b.Elapsed().Seconds(), "jobs/s")
		})
	}
}

// BenchmarkIdlePeriodicQueues measures the CPU time of a whole replica in one second, with 10,000 queues that wait for their ticks.
func BenchmarkIdlePeriodicQueues(b *testing.B) {
	l := benchLeader(b)
	var creators sync.WaitGroup
	for i := range 100 {
		creators.Go(func() {
			for j := range 100 {
				name := record.Consumer{Topic: record.DefaultTopic, Name: fmt.Sprint("q", i, "-", j), Queue: true}
				l.setSchedule(b, name, record.QueueConfig{Cron: fmt.Sprint(i%60, j%24, " 29 2 *"), CronZone: "Europe/Berlin"})
			}
		})
	}
	creators.Wait()
	time.Sleep(3 * time.Second) // the first round parses every expression
	defer testutil.ReportCPU(b)()
	for b.Loop() {
		time.Sleep(time.Second)
	}
}
