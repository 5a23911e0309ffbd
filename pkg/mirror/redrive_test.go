package mirror

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

func TestARedriveAfterAPromotionRepeatsNoJob(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("in", 3)
	for _, job := range a.receive(3) {
		must(a.queue().GiveUp(ctx, "broken", job.GetReceipt()))
	}
	must(a.queue().Cancel(ctx, 0))
	require.Empty(t, mirrorOnce(a, b).Problems)
	m := newMirror(a, b)
	for _, topic := range must(m.compareWith(ctx, must(m.inspect(ctx, "")).link, nodev1.QueueDetail_QUEUE_DETAIL_PAGES)).source.GetTopics() {
		require.Empty(t, topic.GetChanges())
	}
	copyOnlyRecords(a, b, func() {
		must(a.queue().RunNow(ctx, 1))
		a.output(must(a.queue().Receive(ctx, client.ReceiveOptions{Wait: time.Minute}))[0].GetReceipt())
	})

	forcePromote(a, b)
	require.Empty(t, mayRepeat(a, b))
	require.EqualValues(t, 1, must(b.queue().Redrive(ctx, 0)))
	require.Equal(t, sample(2).GetValue(), b.receive(1)[0].GetRecord().GetValue())
}

func TestNoWorkerCreatesADeletedQueueAfterAPromotion(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("in", 1)
	a.receive(1)
	require.Empty(t, mirrorOnce(a, b).Problems)
	require.NoError(t, a.queue().Delete(ctx))
	require.Empty(t, mirrorOnce(a, b).Problems)
	forcePromote(a, b)
	_, err := b.queue().Receive(ctx, client.ReceiveOptions{})
	require.Equal(t, apierr.ReasonQueueNotFound, apierr.ReasonOf(err), "%v", err)
}
