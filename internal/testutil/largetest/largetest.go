// Package largetest writes records above 1 MiB for tests. Only Kafka's clients can do that.
package largetest

import (
	"encoding/hex"
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/wire/record"
)

// MaxValue is the size of the largest value that leaves space for a short key and a timestamp.
const MaxValue = record.MaxLargeBytes - 32

// Value returns a text of that size, which compresses to no less than half. Equal sizes give equal texts.
func Value(size int) []byte {
	noise := make([]byte, (size+1)/2)
	_, _ = rand.NewChaCha8([32]byte{byte(size), byte(size >> 8), byte(size >> 16)}).Read(noise) // it never fails
	return hex.AppendEncode(nil, noise)[:size]
}

func connect(t testing.TB, brokers []string) *kgo.Client {
	t.Helper()
	kafka, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.ProducerBatchMaxBytes(record.MaxKafkaBatch), kgo.ProducerBatchCompression(kgo.NoCompression()))
	require.NoError(t, err)
	return kafka
}

// SetLimit sets the max.message.bytes of an existing topic.
func SetLimit(t testing.TB, brokers []string, topic string, size int) {
	t.Helper()
	kafka := connect(t, brokers)
	defer kafka.Close()
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "max.message.bytes", Value: new(strconv.Itoa(size))}},
	}}
	resp, err := req.RequestWith(t.Context(), kafka)
	require.NoError(t, err)
	require.NoError(t, kerr.ErrorForCode(resp.Resources[0].ErrorCode))
}

// Write lets the existing topic of r take the largest records, and appends r to the partition that it names.
func Write(t testing.TB, brokers []string, r *kgo.Record) {
	t.Helper()
	SetLimit(t, brokers, r.Topic, record.MaxLargeBytes)
	kafka := connect(t, brokers)
	defer kafka.Close()
	require.NoError(t, kafka.ProduceSync(t.Context(), r).FirstErr())
}
