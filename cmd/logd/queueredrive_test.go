package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
	"github.com/logd-io/logd/pkg/record"
)

func TestTheLargestRecordCanBeRedrivenRepeatedly(t *testing.T) {
	ctx, c := t.Context(), clustertest.Dial(t, clustertest.Start(t, func(o *devcluster.Options) { o.Nodes = 1 }))
	topic := c.Topic(strings.Repeat("t", record.MaxTopicName-len(record.DeadSuffix)))
	queue := topic.Queue(strings.Repeat("q", record.MaxTopicName))
	value := make([]byte, config.MaxRecordSize-4) // its tag and length take the rest
	_, err := topic.Produce(ctx, &logv1.Record{Value: value})
	require.NoError(t, err)
	for range 3 {
		got, err := queue.Receive(ctx, client.ReceiveOptions{})
		require.NoError(t, err)
		require.Len(t, got, 1)
		require.Len(t, got[0].GetRecord().GetValue(), len(value))
		_, err = queue.GiveUp(ctx, strings.Repeat("r", 2000), got[0].GetReceipt())
		require.NoError(t, err)
		sent, err := queue.Redrive(ctx, 0)
		require.NoError(t, err)
		require.EqualValues(t, 1, sent)
	}
	for _, r := range []*logv1.Record{
		{Value: value, Key: []byte("k")},
		{Value: value, Headers: []*logv1.Header{{Key: record.HeaderOnlyQueue, Value: make([]byte, 300)}}},
	} {
		_, err = c.ProduceBatch(ctx, "", topic.Part(r))
		require.ErrorContains(t, err, "at most")
	}
}
