package replica_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

var keptQueue = record.Consumer{Topic: "mail", Name: "send", Queue: true}

// keepCluster has the topic of keptQueue, with keep_unfinished.
type keepCluster struct{ *cluster }

func bootKeeping(t *testing.T, nodes int, age time.Duration, size int64) keepCluster {
	c := keepCluster{bootPacked(t, nodes, nil)}
	require.NoError(t, c.leader().r.CreateTopic(t.Context(), "mail", record.TopicConfig{KeepUnfinished: true, RetainAge: age, RetainSize: size}, 0))
	return c
}

func (keepCluster) pass(seconds int) { time.Sleep(time.Duration(seconds) * time.Second) }

func (c keepCluster) topic() catalog.Topic {
	t, err := c.leader().r.Topics().Find("mail")
	require.NoError(c.t, err)
	return t
}

func (c keepCluster) queues() *dispatch.Dispatcher { return c.leader().r.Consumers() }

// tryAdd appends a job of about that size. It has the header of a placeholder, which must not make it one.
func (c keepCluster) tryAdd(size int, delay time.Duration) error {
	rec := record.AppendHeader(record.AppendHeader(nil, record.HeaderErased, "true"), "text", fmt.Sprintf("<job %d>%s", c.topic().Next, strings.Repeat("x", size)))
	p := record.Part{Topic: "mail", Count: 1, Records: record.AppendToBatch(nil, rec)}
	if delay > 0 {
		p.Schedule(record.DueAt(time.Now().Add(delay)))
	}
	pending, err := c.leader().r.Submit(replica.Batch{Count: 1, Parts: []record.Part{p}, Timestamp: c.leader().r.Clock().Await().Stamp.UnixNano()})
	require.NoError(c.t, err)
	res, err := pending.Wait(c.t.Context())
	require.NoError(c.t, err)
	return res.Parts[0].Err
}

func (c keepCluster) add(n, size int, delay time.Duration) {
	c.t.Helper()
	for range n {
		require.NoError(c.t, c.tryAdd(size, delay))
	}
}

// work ends up to n due jobs with an action.
func (c keepCluster) work(n int, a dispatch.Action) (offsets []record.Offset, receipts []string) {
	c.t.Helper()
	for len(offsets) < n {
		got, _, err := c.queues().Receive(c.t.Context(), dispatch.Caller{}, keptQueue, dispatch.ReceiveRequest{Max: min(n-len(offsets), 100)})
		require.NoError(c.t, err)
		if len(got) == 0 {
			break
		}
		for _, d := range got {
			require.Contains(c.t, string(d.Record), fmt.Sprintf("<job %d>", d.Receipt.Offset))
			offsets, receipts = append(offsets, d.Receipt.Offset), append(receipts, string(d.Receipt.AppendToken(nil)))
		}
		_, _, err = c.queues().Ack(c.t.Context(), keptQueue, dispatch.Ack{Receipts: receipts[len(receipts)-len(got):], Action: a})
		require.NoError(c.t, err)
	}
	return offsets, receipts
}

// requireJobs checks the list of jobs, the lag and the losses.
func (c keepCluster) requireJobs(lost uint64, want ...record.Offset) {
	c.t.Helper()
	list, _, err := c.queues().Jobs(c.t.Context(), keptQueue, 0, 100)
	require.NoError(c.t, err)
	var got []record.Offset
	for _, j := range list {
		require.Contains(c.t, string(j.Record), fmt.Sprintf("<job %d>", j.Offset))
		got = append(got, j.Offset)
	}
	require.Equal(c.t, want, got)
	topics := c.leader().r.Topics()
	q := topics.Consumers.QueuesOf("mail")[0]
	lag, err := topics.Consumers.Lag(q, time.Now())
	require.NoError(c.t, err)
	require.EqualValues(c.t, len(want), lag.Records)
	require.Equal(c.t, lost, q.Skipped+lag.Gone)
}

func TestAJobDueNextYearKeepsOneRecord(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := bootKeeping(t, 3, 10*time.Second, 1<<30)
		c.add(20, 4000, 0)
		c.add(1, 10, record.MaxDelay)
		c.add(100, 4000, 0)
		c.pass(15) // without a queue, nothing expires
		require.True(t, c.leader().r.Topics().View().Packed > 0)
		done, receipts := c.work(999, dispatch.Done)
		require.Len(t, done, 120)
		c.pass(80)

		c.startBound(nodeID(4), testCluster)
		require.NoError(t, c.leader().r.AddNonvoter(t.Context(), nodeID(4)))
		c.eventually(func() bool { return c.leader().r.Promote(t.Context(), nodeID(4)) == nil }, "promoted")
		require.NoError(t, c.leader().stop())
		c.pass(3)
		for _, n := range c.up() {
			require.False(t, n.hasOnDisk("<job 19>") || n.hasOnDisk("<job 21>") || n.hasOnDisk("<job 60>"), n.id)
			topic, err := n.r.Topics().Find("mail")
			require.NoError(t, err)
			_, err = n.r.Topics().Records.Read(topic, 20, 0, nil)
			require.Equal(t, &commitlog.OutOfRangeError{Offset: 20, Lowest: 121, Next: 121}, err)
			batches, err := n.r.Topics().Records.Read(topic.WithPins(), 20, 0, nil)
			require.NoError(t, err)
			require.Contains(t, string(batches[0].Records), "<job 20>")
		}
		verdicts, _, err := c.queues().Ack(t.Context(), keptQueue, dispatch.Ack{Receipts: receipts[50:51]})
		require.NoError(t, err)
		require.Equal(t, []machine.Verdict{machine.AlreadyDone}, verdicts)
		j, err := c.queues().Job(t.Context(), keptQueue, 50)
		require.NoError(t, err)
		require.Equal(t, jobs.Finished, j.State)

		c.add(1, 10, 0)
		_, err = c.queues().Change(t.Context(), dispatch.Caller{}, keptQueue, dispatch.Change{Op: entry.Rewind})
		require.NoError(t, err)
		c.requireJobs(0, 20, 121)
		_, err = c.queues().Redrive(t.Context(), keptQueue, []record.Offset{20})
		require.NoError(t, err)
		done, _ = c.work(9, dispatch.Done)
		require.Equal(t, []record.Offset{20, 121}, done)
		c.pass(60)
		require.Empty(t, c.leader().r.Topics().View().Runs)
		require.Zero(t, c.topic().Pins)
	})
}

func TestOnlyUnfinishedAndDeadJobsFillATopic(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := bootKeeping(t, 1, 0, 100_000)
		dead := func() uint64 {
			return c.leader().r.Topics().Consumers.QueuesOf("mail")[0].Jobs.Summary().Counts[jobs.Dead]
		}
		c.add(4, 10_000, 0)
		c.work(4, dispatch.GiveUp)
		for range 20 { // small waiting jobs share their chunks with large finished ones
			c.add(3, 10, time.Hour)
			c.add(1, 20_000, 0)
			c.work(1, dispatch.Done)
			c.pass(1)
		}
		c.pass(10)
		extent, err := c.leader().r.Topics().Space.Extent(c.topic())
		require.NoError(t, err)
		require.InDelta(t, 40_000, extent.Bytes, 20_000)
		require.EqualValues(t, 4, dead())

		c.add(5, 10_000, 0)
		c.pass(5)
		c.add(1, 10_000, 0)
		c.pass(2)
		require.EqualValues(t, 4, dead())
		require.Equal(t, &replica.TopicError{Topic: "mail", Verdict: machine.TopicFull}, c.tryAdd(1, 0))
		done, _ := c.work(99, dispatch.Done)
		require.Len(t, done, 6)
		c.pass(5)
		require.Error(t, c.tryAdd(1, 0), "pipelined records must not overtake a refused one")
		c.pass(6)
		require.NoError(t, c.tryAdd(1, 0))
	})
}

func TestTrimmingAndErasureOverridePins(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := bootKeeping(t, 1, time.Second, 1<<20)
		r := c.leader().r
		c.add(4, 10, time.Hour)
		c.add(3, 10, 0)
		c.work(1, dispatch.Done)
		c.pass(3)
		require.EqualValues(t, 5, c.topic().Pins.To)
		c.requireJobs(0, 0, 1, 2, 3, 5, 6)
		require.NoError(t, r.TrimTopic(t.Context(), "mail", 0, 1))
		c.requireJobs(1, 1, 2, 3, 5, 6)

		c.work(1, dispatch.Done) // it caches job 6
		_, err := r.Erase(t.Context(), "mail", manifest.Erase{Ranges: []manifest.Range{{From: 2, To: 3}, {From: 6, To: 7}}})
		require.NoError(t, err)
		_, err = c.queues().Redrive(t.Context(), keptQueue, []record.Offset{2})
		require.NoError(t, err)
		done, _ := c.work(9, dispatch.Done)
		require.Empty(t, done)
		c.requireJobs(3, 1, 3)

		for _, isOn := range []bool{false, true} {
			require.NoError(t, r.UpdateTopic(t.Context(), "mail", record.TopicConfig{KeepUnfinished: isOn}, record.SetsKeepUnfinished))
		}
		c.pass(3)
		c.requireJobs(5)
	})
}

func TestALeaderWithoutAPackSkipsNoJob(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := bootKeeping(t, 3, time.Second, 1<<20)
		c.add(1, 10, 20*time.Second)
		c.add(2, 10, 0)
		c.work(1, dispatch.Done)
		c.pass(30)
		nodes := c.up()
		for _, n := range nodes {
			require.NoError(t, n.stop())
		}
		for _, n := range nodes[1:] {
			names, err := n.fs.List("data/packs")
			require.NoError(t, err)
			for _, name := range names {
				require.NoError(t, n.fs.Remove("data/packs/"+name))
			}
			n.start()
		}
		c.pass(5)
		_, _, err := c.queues().Receive(t.Context(), dispatch.Caller{}, keptQueue, dispatch.ReceiveRequest{})
		require.ErrorIs(t, err, catalog.ErrRestoring)
		nodes[0].start()
		c.pass(40)
		c.requireJobs(0, 0, 2)
	})
}
