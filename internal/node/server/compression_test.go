package server_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/node/server"
	"github.com/logd-io/logd/internal/replica"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

func TestCompressionFollowsKafkasSetting(t *testing.T) {
	r := startKafkaReads(t, func(*replica.Config) {})
	set := func(c logv1.Compression) error {
		_, err := r.root.SetTopic(r.ctx, &logv1.SetTopicRequest{Topic: "orders", Compression: &c})
		return err
	}
	requireStored := func(want record.Compression, settings record.KafkaSettings) {
		t.Helper()
		first, err := r.real.Topics().Find("orders")
		require.NoError(t, err)
		require.Equal(t, record.TopicConfig{Partitions: 2, Compression: want}, first.Config)
		require.Equal(t, settings, first.KafkaSettings)
	}

	create := &nodev1.ChangeTopicsRequest_Create{Partitions: 2, Settings: []*nodev1.KafkaSettingEdit{{Name: "compression.type", Value: "zstd"}}}
	req := &nodev1.ChangeTopicsRequest{Topic: "orders", Change: &nodev1.ChangeTopicsRequest_Create_{Create: create}}
	require.Nil(t, call(r.kafka.ChangeTopics(r.forAlice, req)).ok(t).GetTopic().GetError())
	requireStored(record.Zstd, "compression.type=zstd\n")
	require.ErrorContains(t, set(257), "knows no compression 257")
	require.NoError(t, set(logv1.Compression_COMPRESSION_UNSPECIFIED))
	requireStored(record.NoCompression, "")
}

func TestAProducerMayCreateACompressedTopicAndABlockMayForbidIt(t *testing.T) {
	r := startTopics(t, onlyOrders, func(c *server.Config) {
		c.DeclaredZeros = func(string) record.TopicFields { return record.SetsCompression }
	})
	zstd := logv1.Compression_COMPRESSION_ZSTD
	created := call(r.alice.CreateTopic(r.ctx, &logv1.CreateTopicRequest{Topic: "orders", Compression: zstd})).ok(t)
	require.Equal(t, zstd, created.GetCompression())

	req := &logv1.SetTopicRequest{Topic: "orders", Compression: new(logv1.Compression_COMPRESSION_UNSPECIFIED)}
	requireDenied(t, call(r.alice.SetTopic(r.ctx, req)).err)
	call(r.root.SetTopic(r.ctx, req)).ok(t)
	req.Compression = &zstd
	require.ErrorContains(t, call(r.root.SetTopic(r.ctx, req)).err, "would undo this: change compression in it")
}
