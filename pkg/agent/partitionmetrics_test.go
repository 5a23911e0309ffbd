package agent_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

func TestMetricsSumThePartitionsOfATopicAndACursor(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.config("n1", 1)
	c.Topics.Metrics = []string{"orders"}
	o := w.operate(c)
	o.waitUntil("ready", isReady)
	_, err := o.admin.CreateTopic(o.ctx, &logv1.CreateTopicRequest{Topic: "orders", Partitions: 2})
	require.NoError(t, err)
	for name, records := range map[string]int{"orders:0": 3, "orders:1": 4} {
		o.write(name, records, 10)
		_, err = o.admin.RewindCursor(o.ctx, &logv1.RewindCursorRequest{Topic: name, Cursor: "billing"})
		require.NoError(t, err)
	}
	o.awaitPage("/metrics", `\nlogd_topic_records_total{topic="orders"} 7\n`,
		`\nlogd_consumer_lag_records{[^}]*topic="orders"} 7\n`, `\nlogd_consumers_max_lag_records 7\n`)
	o.awaitPage("/", `(?s)data-key="orders".*>7<`)
}
