package mirror

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (s *site) queue() *client.Queue { return s.Topic("in").Queue("q") }

func (s *site) receive(n uint32) []*logv1.Delivery {
	return must(s.queue().Receive(s.t.Context(), client.ReceiveOptions{Max: n}))
}

func (s *site) output(done string) {
	must(s.ProduceDone(s.t.Context(), "", done, s.Topic("out").Part(sample(0))))
}

func (s *site) requireDeliveries(want ...uint64) {
	s.t.Helper()
	var got []uint64
	for _, d := range s.receive(100) {
		got = append(got, d.GetRecord().GetOffset())
	}
	require.Equal(s.t, want, got)
}

// state returns the site's description, with the queue and all of its jobs.
func (s *site) state() (d *nodev1.Description, queue entry.CopiedConsumer, table *jobs.Table) {
	req := &nodev1.DescribeRequest{Patterns: []string{"*"}, QueueDetail: nodev1.QueueDetail_QUEUE_DETAIL_PAGES}
	d, table = must(s.describe(req)), jobs.New(0)
	for _, t := range d.GetTopics() {
		for _, change := range t.GetChanges() {
			queue = must(entry.DecodeCopiedConsumer(change))
			table.Replace(queue.Pages[0])
		}
	}
	return d, queue, table
}

func requireEqualQueues(a, b *site) {
	a.t.Helper()
	_, want, _ := a.state()
	_, got, _ := b.state()
	require.Equal(a.t, want, got)
}

// redial connects c with further options.
func redial(c *cluster, opts ...grpc.DialOption) {
	c.close()
	c.opts = opts
}

// copyOnlyRecords copies the records that the function appends, but no snapshot after them.
func copyOnlyRecords(a, b *site, produce func()) {
	m := &stepper{from: a, Mirror: newMirror(a, b)}
	require.NoError(a.t, m.survey())
	produce()
	require.NoError(a.t, m.copy(1000))
	m.crash()
}

func mayRepeat(a, b *site) []Consumer {
	return must(newMirror(a, b).Status(a.t.Context(), "")).MayRepeat
}

func TestJobsOfEveryStateAreCopied(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("in", 4)
	a.produce("in", 2) // behind the keys of the first two
	must(a.queue().Ensure(ctx, &logv1.QueueSettings{ByKey: new(true), BackoffMs: new(uint64(5)), DeadAgeMs: new(uint64(1e9))}))
	must(a.Topic("in").Schedule(ctx, client.After(time.Hour), sample(6)))
	got := a.receive(9)
	must(a.queue().Retry(ctx, time.Hour, "later", got[1].GetReceipt()))
	must(a.queue().GiveUp(ctx, "broken", got[2].GetReceipt()))
	must(a.queue().Ack(ctx, got[3].GetReceipt()))
	require.Empty(t, mirrorOnce(a, b).Problems)
	requireEqualQueues(a, b)
	m := newMirror(a, b)
	for _, topic := range must(m.compareWith(ctx, must(m.inspect(ctx, "")).link, nodev1.QueueDetail_QUEUE_DETAIL_PAGES)).source.GetTopics() {
		require.Empty(t, topic.GetChanges())
	}
	copyOnlyRecords(a, b, func() { must(a.Topic("in").Schedule(ctx, client.After(time.Hour), sample(7))) })

	forcePromote(a, b)
	require.Empty(t, mayRepeat(a, b))
	b.requireDeliveries(0)
	require.Equal(t, "broken", must(b.queue().Job(ctx, 2)).GetLastError())
	must(b.queue().RunNow(ctx, 2, 6, 7))
	b.requireDeliveries(2, 6, 7)
}

func TestAFullTargetNamesTheQueueAndLosesNoJob(t *testing.T) {
	t.Parallel()
	a, b := newSite(t), newSite(t, func(n *config.Node) { n.Queues.MaxJobs = 2 })
	a.produce("in", 6)
	mirrorOnce(a, b)
	copyOnlyRecords(a, b, func() {
		got := a.receive(6)
		for _, i := range []int{1, 3, 5} {
			a.output(got[i].GetReceipt())
		}
	})
	require.Contains(t, mirrorOnce(a, b).Problems[0], "too many jobs")
	forcePromote(a, b)
	require.Equal(t, []Consumer{{"in", "q", "queue"}}, mayRepeat(a, b))
	_, _, table := b.state()
	_, unfinished := table.Unfinished(0, 6)
	require.EqualValues(t, 4, unfinished)
}

func TestDonesAreCopiedAfterTheSourceGoesBack(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("in", 12)
	must(a.queue().Ensure(ctx, nil))
	restore := a.snapshot()
	for range 12 {
		must(a.queue().Ack(ctx, a.receive(1)[0].GetReceipt()))
	}
	mirrorOnce(a, b)
	restore()
	copyOnlyRecords(a, b, func() { a.output(a.receive(2)[1].GetReceipt()) })
	forcePromote(a, b)
	require.Empty(t, mayRepeat(a, b))
	b.requireDeliveries(0, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11)
}

func TestADoneDoesNotReachALaterTopicOfItsName(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("in", 1)
	a.output(must(a.Topic("in").Cursor("c").Next(ctx, "", 0)).GetDone())
	must(a.Topic("in").Delete(ctx))
	must(a.Topic("in").Create(ctx, 0))
	a.produce("in", 1)
	d, _, _ := a.state()
	stream := must(a.read(&nodev1.ReadRequest{ClusterId: d.GetClusterId(), Position: 1, Patterns: []string{"*"}}))
	output := must(stream.Recv()).GetBatches()[0]
	require.NotEmpty(t, output.GetDone())
	require.Zero(t, output.GetInputTopicId())

	mirrorOnce(a, b)
	require.Empty(t, mayRepeat(a, b))
	must(b.Topic("in").Delete(ctx))
	require.Equal(t, []Consumer{everyConsumer}, mayRepeat(a, b))
}

func TestAnOvertakenMirrorStandsByAndTakesOverLater(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("in", 2)
	mirrorOnce(a, b)
	got, slow := a.receive(2), &stepper{from: a, Mirror: newMirror(a, b)}
	a.output(got[0].GetReceipt())
	require.NoError(t, slow.survey())
	copyOnlyRecords(a, b, func() { a.output(got[1].GetReceipt()) })
	require.ErrorIs(t, slow.copy(9), errReplan)
	require.Positive(t, slow.session.standby)
	requireEqualQueues(a, b)

	a.produce("in", 1)
	background(t, func(ctx context.Context) error { return slow.run(ctx, slow.session.task) })
	awaitEqual(a, b, "in")
	require.Empty(t, must(newMirror(a, b).Promote(ctx, "", false)).MayRepeat)
}

// The snapshot of a queue can be older than its copied records. A promotion would then repeat their ticks.
func TestACopiedPeriodicJobAdvancesItsSchedule(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("in", 1)
	a.receive(1)
	must(a.queue().Set(ctx, &logv1.QueueSettings{Cron: new("@every 1s"), Paused: new(true)}))
	mirrorOnce(a, b)
	_, before, _ := b.state()
	copyOnlyRecords(a, b, func() {
		must(a.queue().Set(ctx, &logv1.QueueSettings{Paused: new(false)}))
		require.Eventually(t, func() bool { return len(must(a.records("in"))) > 1 }, testTimeout, 20*time.Millisecond)
		must(a.queue().Set(ctx, &logv1.QueueSettings{Paused: new(true)}))
	})
	_, source, _ := a.state()
	_, copied, _ := b.state()
	require.Greater(t, source.LastTick, before.LastTick)
	require.Equal(t, source.LastTick, copied.LastTick)
}

func TestACopiedQueueHasItsRate(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("in", 2)
	a.output(a.receive(1)[0].GetReceipt())
	must(a.queue().Set(ctx, &logv1.QueueSettings{RateLimit: new(uint32(50)), RateBurst: new(uint32(2))}))
	require.Empty(t, mirrorOnce(a, b).Problems)
	_, queue, _ := b.state()
	require.EqualValues(t, 50, queue.RateLimit)
	require.EqualValues(t, 2, queue.RateBurst)
}
