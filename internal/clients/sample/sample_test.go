package sample

import (
	"context"
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestRecordsAreRepeatableAndValid(t *testing.T) {
	a, b := newShop(1), newShop(1)
	for _, topic := range topics {
		for offset := range uint64(topic.records) {
			r := topic.invent(a, offset)
			require.Equal(t, r.Value, topic.invent(b, offset).Value)
			require.Equal(t, string(r.Headers[0].Value) == "application/json", json.Valid(r.Value), topic.name)
		}
	}
}

func TestFillAndRun(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cluster := must(devcluster.Start(devcluster.Options{
		Dir: t.TempDir(), Nodes: 1, AnyPort: true,
		Configure: func(n *config.Node) { n.Ports.RPC, n.Ports.Gossip, n.Ports.Admin = testutil.NodePorts(t) },
	}))
	defer func() { require.NoError(t, cluster.Close()) }()
	require.NoError(t, cluster.Ready(ctx))
	c := must(client.Dial(cluster.Proxy(), nil))
	defer func() { require.NoError(t, c.Close()) }()
	orders, send, deliver := c.Topic("orders"), c.Topic("emails").Queue("send"), c.Topic("webhooks").Queue("deliver")

	must(orders.Create(ctx, 0))
	require.ErrorContains(t, Fill(ctx, c), `"orders" exists already`)
	must(orders.Delete(ctx))
	for range 2 {
		require.NoError(t, Fill(ctx, c))
		require.EqualValues(t, 4000, must(orders.Describe(ctx)).Next)
		jobs := must(send.Describe(ctx)).Jobs
		require.Equal(t, []uint64{22, 6, 5, 1, 12}, []uint64{jobs.Ready, jobs.Scheduled, jobs.Delayed, jobs.Leased, jobs.Dead})
		require.EqualValues(t, 42, must(deliver.Describe(ctx)).Jobs.Blocked)
	}

	require.EqualValues(t, 1, must(send.RunNow(ctx, 120)))
	must(orders.Cursor("analytics").Rewind(ctx, 0))
	must(c.Topic("app.logs").Delete(ctx))
	require.NoError(t, deliver.Delete(ctx))
	require.NoError(t, orders.Cursor("billing").Delete(ctx))
	for second := 29; second <= 31; second++ {
		step(ctx, c, newShop(2), second)
	}
	require.Equal(t, logv1.JobState_JOB_STATE_FINISHED, must(send.Job(ctx, 120)).State)
	require.Greater(t, must(orders.Describe(ctx)).Next, uint64(4000))
	require.EqualValues(t, 10, must(orders.Cursor("analytics").Describe(ctx)).Next)
	require.Len(t, must(c.Cursors(ctx, "orders")), 1)
	require.Empty(t, must(c.Queues(ctx, "webhooks")))
	_, err := c.Topic("app.logs").Describe(ctx)
	require.Equal(t, apierr.ReasonTopicNotFound, apierr.ReasonOf(err))

	cancel()
	require.ErrorIs(t, Run(ctx, c), context.Canceled)
}
