package mirror

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/wire/apiconf"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/client"
)

func TestAFirstCopyFollowsTheFloor(t *testing.T) {
	ctx, a, b := twoSites(t)
	mirrorOnce(a, b)
	a.produce("clicks", 9)
	m := &stepper{from: a, Mirror: newMirror(a, b)}
	require.NoError(t, m.survey())
	m.crash()
	must(a.Topic("clicks").Trim(ctx, 1)) // while the copy is empty
	require.NoError(t, m.survey())
	m.cancel()
	must(a.Topic("clicks").Trim(ctx, 2)) // between a survey and its stream
	m.stream = must(m.session.openStream(ctx))
	require.NoError(t, m.copy(2))
	require.EqualValues(t, 2, must(b.records("clicks"))[0].GetOffset())

	must(a.Topic("clicks").Trim(ctx, 6)) // after its first records
	b.restart()
	require.Empty(t, mirrorOnce(a, b).Problems)
	require.NoError(t, checkEqual(a, b, "clicks"))

	a.produce("clicks", 1)
	must(a.Topic("clicks").Trim(ctx, 10))
	require.Equal(t, Gap, topicOf(mirrorOnce(a, b), "clicks").State)
}

func (s *site) keepUnfinished(age time.Duration) {
	must(s.Topic("in").CreateWith(s.t.Context(), client.TopicSettings{RetainAge: &age, RetainSize: new(uint64(1 << 30)), KeepUnfinished: new(true)}))
	must(s.queue().Ensure(s.t.Context(), nil))
}

// pinJobs appends five jobs, and waits until they are below the floor. The first is due next year, and the fourth is delayed.
func (s *site) pinJobs() {
	ctx := s.t.Context()
	must(s.Topic("in").Schedule(ctx, client.After(365*24*time.Hour), sample(0)))
	must(s.ProduceBatch(ctx, "", s.Topic("in").Part(sample(1), sample(2), sample(3), sample(4))))
	got := s.receive(4)
	must(s.queue().Retry(ctx, time.Hour, "", got[2].GetReceipt()))
	must(s.queue().Ack(ctx, got[0].GetReceipt(), got[1].GetReceipt(), got[3].GetReceipt()))
	s.awaitLowest(got[3].GetRecord().GetOffset() + 1)
}

func (s *site) awaitLowest(offset uint64) {
	s.t.Helper()
	s.await(func() bool { return must(s.Topic("in").Offsets(s.t.Context())).Lowest == offset })
}

// requirePinnedJobs runs the unfinished jobs of pinJobs.
func (s *site) requirePinnedJobs(offsets ...uint64) {
	s.t.Helper()
	s.requireDeliveries()
	must(s.queue().RunNow(s.t.Context(), offsets...))
	got := s.receive(100)
	require.Len(s.t, got, len(offsets))
	for i, d := range got {
		require.Equal(s.t, offsets[i], d.GetRecord().GetOffset())
		require.Equal(s.t, sample(int(offsets[i]%5)).GetValue(), d.GetRecord().GetValue())
	}
}

// changeOnce runs a new mirror, and kills it after its first change of the target. It returns false if the mirror has caught up instead.
func changeOnce(a, b *site) bool {
	ctx, kill := context.WithTimeout(a.t.Context(), testTimeout)
	defer kill()
	m := newMirror(a, b)
	redial(&m.target, grpc.WithUnaryInterceptor(func(ctx context.Context, method string, req, resp any, c *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		if copied, ok := req.(*nodev1.CopyRequest); ok {
			copied.Batches = copied.Batches[:1]
		}
		defer kill()
		return invoke(ctx, method, req, resp, c, opts...)
	}))
	_ = m.run(ctx, &task{isCatchUp: true})
	require.NotErrorIs(a.t, ctx.Err(), context.DeadlineExceeded)
	return ctx.Err() != nil
}

func (s *site) copyOf(name string) *nodev1.MirrorTopic {
	d, _, _ := s.state()
	for _, t := range d.GetTopics() {
		if t.GetName() == name {
			return t
		}
	}
	return nil
}

func TestAJobDueNextYearRunsInThePromotedTarget(t *testing.T) {
	ctx, a, b := twoSites(t)
	c := newSite(t)
	a.keepUnfinished(time.Second)
	a.pinJobs()
	a.pack()
	for b.copyOf("in").GetNext() < 3 {
		require.True(t, changeOnce(a, b))
	}
	a.pinJobs() // the floor rises during the fill
	b.pack()
	b.restart()
	for steps := 0; changeOnce(a, b); steps++ {
		require.Less(t, steps, 20)
		mirrorOnce(b, c)
	}
	for _, s := range []*site{b, c} {
		copied := s.copyOf("in")
		require.True(t, apiconf.FromNode(copied).KeepUnfinished && apiconf.FromNode(copied).RetainSize == 1<<30 && !copied.GetFilling(), "%v", copied)
		require.Empty(t, must(s.records("in")), "only queues read pinned records")
		requireEqualQueues(a, s)
	}
	status := must(newMirror(a, b).Promote(ctx, "", false))
	require.True(t, status.IsComplete(), "%+v", status)
	require.Empty(t, status.MayRepeat)
	b.pack()
	b.requirePinnedJobs(0, 3, 5, 8)
	forcePromote(b, c)
	c.requirePinnedJobs(0, 3, 5, 8)

	require.Empty(t, mirrorOnce(b, a).Problems)
	requireEqualQueues(b, a)
}

func TestSkippingAGapKeepsPinnedJobs(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.keepUnfinished(time.Second)
	a.produce("in", 5)
	mirrorOnce(a, b)
	for i, job := range a.receive(5) {
		if i == 1 {
			must(a.queue().Retry(ctx, time.Hour, "", job.GetReceipt()))
		} else {
			must(a.queue().Ack(ctx, job.GetReceipt()))
		}
	}
	a.pinJobs()
	require.Equal(t, Gap, topicOf(mirrorOnce(a, b), "in").State)
	must(newMirror(a, b).Skip(ctx, []string{"in"}, confirmSkip))
	must(newMirror(a, b).Promote(ctx, "", false))
	b.pack()
	b.requirePinnedJobs(1, 5, 8)
}

func TestAPromotionDuringAFillLeavesAWorkingQueue(t *testing.T) {
	_, a, b := twoSites(t)
	a.keepUnfinished(time.Second)
	mirrorOnce(a, b)
	a.pinJobs()
	for b.copyOf("in").GetNext() < 4 {
		require.True(t, changeOnce(a, b))
	}
	forcePromote(a, b)
	b.produce("in", 1)
	b.pack()
	b.requireDeliveries(3, 4)
}

func TestACopyKeepsWhatTheSourceMayRunAgain(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.keepUnfinished(time.Hour)
	must(a.ProduceBatch(ctx, "", a.Topic("in").Part(sample(0), sample(1), sample(2))))
	for _, job := range a.receive(3) {
		must(a.queue().Ack(ctx, job.GetReceipt()))
	}
	mirrorOnce(a, b)
	must(b.Topic("in").SetRetention(ctx, time.Second))
	must(a.Topic("in").Trim(ctx, 1))
	mirrorOnce(a, b)
	b.awaitLowest(1)
	must(a.queue().Rewind(ctx, 1))
	must(newMirror(a, b).Promote(ctx, "", false))
	b.requireDeliveries(1, 2)
}

func TestAPromotionNamesPinnedJobsThatTheCopyLeftOut(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.keepUnfinished(time.Second)
	a.pinJobs()
	must(nodev1.NewMirrorClient(b.Conn()).StartTopic(ctx, &nodev1.StartTopicRequest{Topic: "in", Offset: 5}))
	mirrorOnce(a, b)
	_, err := newMirror(a, b).Promote(ctx, "", false)
	require.ErrorContains(t, err, "has not finished the offsets below 5")
}

func TestACopyHasItsSize(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.keepUnfinished(0)
	must(a.Topic("sized").CreateWith(ctx, client.TopicSettings{RetainSize: new(uint64(1 << 30))}))
	a.produce("in", 1)
	a.produce("sized", 1)
	require.Empty(t, mirrorOnce(a, b).Problems)
	require.NoError(t, checkEqual(a, b, "in"))
	require.EqualValues(t, 1<<30, apiconf.FromNode(b.copyOf("sized")).RetainSize)
}

func TestPinnedJobsAreCopiedWithoutKeepUnfinished(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.keepUnfinished(time.Second)
	a.pinJobs()
	must(a.Topic("in").Set(ctx, client.TopicSettings{RetainSize: new(uint64(0)), KeepUnfinished: new(false)}))
	require.Empty(t, mirrorOnce(a, b).Problems)
	must(newMirror(a, b).Promote(ctx, "", false))
	b.pack()
	b.requirePinnedJobs(0, 3)
}
