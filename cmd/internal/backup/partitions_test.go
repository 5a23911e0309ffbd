package backup

import (
	"bytes"
	"io"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/replica/export"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
	"github.com/logd-io/logd/pkg/vfs"
)

// restoreAndExport returns the header of an export of the node that is restored from file.
func restoreAndExport(t *testing.T, file []byte, topic string) export.Header {
	t.Helper()
	dir := t.TempDir()
	_, err := Restore(t.Context(), bytes.NewReader(file), RestoreOptions{DataDir: dir, Name: "node1", Progress: func(uint64) {}})
	require.NoError(t, err)
	node, err := offline.Open(vfs.OS{}, dir, datadir.Subdir)
	require.NoError(t, err)
	defer node.Close()
	var again bytes.Buffer
	_, err = node.Export(&again, offline.Selection{Topic: topic, To: math.MaxUint64}, nil)
	require.NoError(t, err)
	h, _, err := export.Check(&again)
	require.NoError(t, err)
	return h
}

// KF10.
func TestABackupCoversAllPartitions(t *testing.T) {
	ctx := t.Context()
	c := clustertest.Start(t, func(o *devcluster.Options) {
		o.Nodes = 1
		o.Kafka = []string{"127.0.0.1:0"}
	})
	log := clustertest.Dial(t, c)
	admin, err := kgo.NewClient(kgo.SeedBrokers(c.Kafka()...))
	require.NoError(t, err)
	defer admin.Close()
	_, err = admin.Request(ctx, &kmsg.CreateTopicsRequest{TimeoutMillis: 30_000, Topics: []kmsg.CreateTopicsRequestTopic{
		{Topic: "orders", NumPartitions: 2, ReplicationFactor: -1, Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: "retention.ms", Value: new("-1")}}},
	}})
	require.NoError(t, err)
	produce := func(topics ...string) {
		for _, topic := range topics {
			_, err := log.Topic(topic).Produce(ctx, &logv1.Record{NullValue: true})
			require.NoError(t, err)
		}
	}
	produce("orders:0", "orders:1", "_other")
	// The new partition's id does not follow those of the others.
	_, err = logv1.NewTopicsClient(log.Conn()).SetTopic(ctx, &logv1.SetTopicRequest{Topic: "orders", Partitions: new(uint32(3))})
	require.NoError(t, err)
	produce("orders:2", "orders:2")
	_, err = logv1.NewTopicsClient(log.Conn()).Receive(ctx, &logv1.ReceiveRequest{Topic: "orders:2", Queue: "q"})
	require.NoError(t, err)

	for topic, want := range map[string]struct{ rows, records int }{"": {7, 5}, "orders": {5, 4}, "orders:0": {3, 1}, "orders:2": {5, 2}} {
		var file bytes.Buffer
		made, err := Write(ctx, log, &file, Options{Topic: topic, To: math.MaxUint64, Timeout: time.Minute, Progress: func(uint64) {}})
		require.NoError(t, err)
		require.EqualValues(t, want.records, made.Records, topic)
		saved, _, err := export.Check(bytes.NewReader(file.Bytes()))
		require.NoError(t, err)
		require.Len(t, saved.Topics, want.rows, topic)
		require.True(t, slices.ContainsFunc(saved.Topics, func(row export.Topic) bool { return row.KafkaSettings == "retention.ms=-1\n" }))

		restored := restoreAndExport(t, file.Bytes(), topic)
		require.Equal(t, saved.Topics, restored.Topics, topic)
		require.Equal(t, saved.Consumers, restored.Consumers, topic)

		saved.Topics = slices.DeleteFunc(saved.Topics, func(row export.Topic) bool { return row.Name == "orders:1" })
		_, err = export.NewWriter(io.Discard, saved)
		require.ErrorContains(t, err, `"orders:1" is missing`)
	}
}
