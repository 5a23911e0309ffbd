package mirror

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

func (s *site) setAppendOnly(topic string, isSet bool) {
	s.t.Helper()
	_, err := logv1.NewTopicsClient(s.Conn()).SetTopic(s.t.Context(), &logv1.SetTopicRequest{Topic: topic, AppendOnly: &isSet})
	require.NoError(s.t, err)
}

func TestACopyIsAppendOnlyFromTheSourcesOffset(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("audit", 2)
	a.setAppendOnly("audit", true)
	a.produce("audit", 1)
	mirrorOnce(a, b)
	require.EqualValues(t, 2, b.copyOf("audit").GetAppendOnlyFrom())

	// No survey sees the topic without its property.
	a.setAppendOnly("audit", false)
	a.produce("audit", 1)
	a.setAppendOnly("audit", true)
	mirrorOnce(a, b)
	require.EqualValues(t, 4, b.copyOf("audit").GetAppendOnlyFrom())
	require.NoError(t, checkEqual(a, b, "audit"), "the target keeps writers and salts")

	forcePromote(a, b)
	_, err := logv1.NewTopicsClient(b.Conn()).DeleteTopic(ctx, &logv1.DeleteTopicRequest{Topic: "audit"})
	require.ErrorContains(t, err, "append-only")
}

func TestATargetInFormat4LosesNoSettingOfAQueueSilently(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("in", 2)
	a.output(a.receive(1)[0].GetReceipt())
	must(a.queue().Set(ctx, &logv1.QueueSettings{RateLimit: new(uint32(50)), RateBurst: new(uint32(2))}))
	m := newMirror(a, b)
	seeInFormat(&m.target, entry.FormatExtended)
	require.NoError(t, m.run(ctx, &task{isCatchUp: true}))
	require.Equal(t, []string{`topic "in": the copy of queue "q" lacks rate_burst, which needs format 5: ` + upgradeAdvice}, m.Last().Problems)
	_, queue, _ := b.state()
	require.EqualValues(t, 50, queue.RateLimit)
	require.Zero(t, queue.RateBurst)

	require.Empty(t, mirrorOnce(a, b).Problems)
	_, queue, _ = b.state()
	require.EqualValues(t, 2, queue.RateBurst)
}

func TestATargetInFormat3LosesNoSettingSilently(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("audit", 1)
	a.setAppendOnly("audit", true)
	a.produce("in", 2)
	a.output(a.receive(1)[0].GetReceipt())
	must(a.queue().Set(ctx, &logv1.QueueSettings{RateLimit: new(uint32(50))}))
	m := newMirror(a, b)
	seeInFormat(&m.target, entry.FormatTables)
	require.NoError(t, m.run(ctx, &task{isCatchUp: true}))
	require.Equal(t, []string{
		`topic "audit": append_only needs format 4: ` + upgradeAdvice,
		`topic "in": the copy of queue "q" lacks a rate limit, which needs format 4: ` + upgradeAdvice,
	}, m.Last().Problems)
	require.NoError(t, checkEqual(a, b, "in"))
	_, queue, _ := b.state()
	require.Zero(t, queue.RateLimit)

	released := nodev1.NewMirrorClient(a.Conn())
	for _, topic := range []string{"audit", "in"} {
		_, err := released.Describe(ctx, &nodev1.DescribeRequest{Patterns: []string{topic}, QueueDetail: nodev1.QueueDetail_QUEUE_DETAIL_HEADS})
		require.ErrorContains(t, err, fmt.Sprintf("topic %q uses", topic))
	}
	_, err := must(released.Read(ctx, &nodev1.ReadRequest{ClusterId: m.source.id, Patterns: []string{"audit"}, WithJobs: true})).Recv()
	require.ErrorContains(t, err, "append_only, which its copy would lack")

	require.Empty(t, mirrorOnce(a, b).Problems)
	require.NoError(t, checkEqual(a, b, "audit"))
	_, queue, _ = b.state()
	require.EqualValues(t, 50, queue.RateLimit)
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
