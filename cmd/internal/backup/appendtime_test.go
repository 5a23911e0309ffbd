package backup

import (
	"bytes"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

func TestABackupSavesLogAppendTime(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	c := clustertest.Start(t, func(o *devcluster.Options) {
		o.Nodes = 1
		o.Heartbeat = 0
		o.Kafka = []string{"127.0.0.1:0"}
	})
	log := clustertest.Dial(t, c)
	admin, err := kgo.NewClient(kgo.SeedBrokers(c.Kafka()...))
	require.NoError(t, err)
	defer admin.Close()
	settings := []kmsg.CreateTopicsRequestTopicConfig{{Name: "message.timestamp.type", Value: new("LogAppendTime")}}
	_, err = admin.Request(ctx, &kmsg.CreateTopicsRequest{TimeoutMillis: 30_000, Topics: []kmsg.CreateTopicsRequestTopic{
		{Topic: "events", NumPartitions: 1, ReplicationFactor: -1, Configs: settings},
	}})
	require.NoError(t, err)

	var file bytes.Buffer
	_, err = Write(ctx, log, &file, Options{Topic: "events", To: math.MaxUint64, Timeout: time.Minute, Progress: func(uint64) {}})
	require.NoError(t, err)
	restored := restoreAndExport(t, file.Bytes(), "events")
	require.EqualValues(t, record.AppendTimeSetting, restored.Topics[0].KafkaSettings)
}
