package e2e_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/testutil/kafkabatch"
	"github.com/logd-io/logd/internal/testutil/txntest"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// This file has the parts of a sample that need format 5: transactions, compressed topics, large records, append times,
// restored topics, and further settings of queues.

// openSuffix ends the name of a topic that has an open transaction.
const openSuffix = ".open"

// sampleTransaction is open. Its topic has the values "before", "open" and "after", of which it has written the second.
// Each new leader starts the timeout again, so it is still open in years.
type sampleTransaction struct {
	Topic, ID     string
	ProducerID    int64
	ProducerEpoch int16

	// Committed has the values of each partition after the commit, if they are other than those three.
	Committed map[string][]string `json:",omitempty"`
}

func (s *sampleWriter) writeFormat5(prefix string) {
	s.writeEndedTransactions(prefix+"ended", client.TopicSettings{Partitions: new(uint32(2))})
	s.writeEndedTransactions(prefix+"ended-keys", client.TopicSettings{Partitions: new(uint32(2)), Keys: new(client.KeysHistory)})
	s.writeOpenTransaction(prefix + "transaction" + openSuffix)
	s.writeCompressed(prefix + "compressed")
	s.writeLargeAndStamped(prefix + "large")
	s.writeRestored(prefix+"ended", prefix+"restored")

	name := prefix + "burst"
	topic := s.create(name, client.TopicSettings{Keys: new(client.KeysHistory)})
	s.ok(topic.Queue("work").Ensure(s.w.ctx, &logv1.QueueSettings{
		Unique: new(true), SkipOverlap: new(true), RateLimit: new(uint32(5000)), RateBurst: new(uint32(7)),
	}))
	s.ok(topic.Add(s.w.ctx, client.NewJob{Record: &logv1.Record{Key: []byte("ann")}, Unique: true}))
}

func (s *sampleWriter) transactional(id string) *txntest.Producer {
	return txntest.New(s.w.t, []string{s.w.kafkaAddress(s.w.proxy)}, id)
}

// writeEndedTransactions makes a topic in which partition 0 has an aborted record between two committed ones, and partition 1
// ends with an aborted one.
func (s *sampleWriter) writeEndedTransactions(name string, settings client.TopicSettings) {
	s.create(name, settings)
	in := func(partition int32, value string) *kgo.Record {
		return &kgo.Record{Topic: name, Partition: partition, Key: fmt.Append(nil, "key ", partition), Value: []byte(value)}
	}
	p := s.transactional(name)
	p.Write(in(0, "first"), in(1, "first")).Commit()
	p.Write(in(0, "aborted"), in(1, "aborted")).Abort()
	p.Write(in(0, "last")).Commit()
	require.Equal(s.w.t, []string{"first", "last"}, s.w.valuesOf(s.c.Topic(name+":0"), 3))
}

func (s *sampleWriter) writeOpenTransaction(name string) {
	topic := s.create(name, client.TopicSettings{})
	s.ok(topic.Produce(s.w.ctx, &logv1.Record{Value: []byte("before")}))
	p := s.transactional(name).Write(&kgo.Record{Topic: name, Value: []byte("open")})
	s.ok(topic.Produce(s.w.ctx, &logv1.Record{Value: []byte("after")}))
	id, epoch, err := p.ProducerID(s.w.ctx)
	require.NoError(s.w.t, err)
	s.OpenTransactions = append(s.OpenTransactions, sampleTransaction{Topic: name, ID: name, ProducerID: id, ProducerEpoch: epoch})
}

// writeCompressed makes a topic with a batch that the leader has compressed, and one that is too small for that.
func (s *sampleWriter) writeCompressed(name string) {
	topic := s.create(name, client.TopicSettings{Compression: new(logv1.Compression(record.Zstd))})
	s.ok(topic.Produce(s.w.ctx, &logv1.Record{Value: []byte(strings.Repeat("shrinks well ", 2000))}))
	s.produce(name, "small")
}

// writeLargeAndStamped makes a topic with LogAppendTime and a record above 1 MiB.
func (s *sampleWriter) writeLargeAndStamped(name string) {
	k := s.w.newKafkaCaller()
	created := callKafka[*kmsg.CreateTopicsResponse](k, &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{{
		Topic: name, NumPartitions: 1, ReplicationFactor: 3,
		Configs: []kmsg.CreateTopicsRequestTopicConfig{
			{Name: "max.message.bytes", Value: new("2000000")}, {Name: "message.timestamp.type", Value: new("LogAppendTime")},
		},
	}}})
	k.requireSuccess(created.Topics[0].ErrorCode)
	k.requireSuccess(k.produce(name, 0, kafkabatch.Of(strings.Repeat("large", 220_000))).ErrorCode)
	s.Kafka = append(s.Kafka, sampleKafkaTopic{Name: name, Settings: k.ownSettings(name)})
}

// writeRestored restores a topic under another name, which leaves a link and the topic's origin in the state.
func (s *sampleWriter) writeRestored(source, name string) {
	dir := s.w.t.TempDir()
	backup := filepath.Join(dir, sampleBackup)
	s.w.viaProxy(s.programs, "backup", "-topic", source, "-o", backup)
	s.w.admin(s.programs, "topic", "restore", "-i", backup, "-work-dir", filepath.Join(dir, "work"), "-no-erasures", "-as", name, "-yes", source)
}

// valuesOf returns the values of a partition's records below an offset.
func (w *world) valuesOf(topic *client.Topic, end uint64) (values []string) {
	require.NoError(w.t, topic.ConsumeRange(w.ctx, 0, end, func(r *logv1.Record) error {
		values = append(values, string(r.GetValue()))
		return nil
	}))
	return values
}

// requireTransactionsCommit requires that readers wait at the open records, and that their producers can still commit them.
func (s *sample) requireTransactionsCommit(w *world, c *client.Client) {
	k := w.newKafkaCaller()
	for _, open := range s.OpenTransactions {
		committed := open.Committed
		if committed == nil {
			committed = map[string][]string{open.Topic: {"before", "open", "after"}}
		}
		for partition := range committed {
			stable, err := c.Topic(partition).StableOffsets(w.ctx)
			require.NoError(w.t, err)
			require.EqualValues(w.t, 1, stable.Next, partition)
		}
		w.until("the transaction commits", func() error {
			req := &kmsg.EndTxnRequest{TransactionalID: open.ID, ProducerID: open.ProducerID, ProducerEpoch: open.ProducerEpoch, Commit: true}
			err := kerr.ErrorForCode(callKafka[*kmsg.EndTxnResponse](k, req).ErrorCode)
			if !errors.Is(err, kerr.ConcurrentTransactions) { // the first call on a new connection may get that
				require.NoError(w.t, err)
			}
			return err
		})
		for partition, want := range committed {
			require.Equal(w.t, want, w.valuesOf(c.Topic(partition), uint64(len(want))))
		}
	}
}

// requireTransactionsAborted follows an import or a restore.
func (s *sample) requireTransactionsAborted(w *world, c *client.Client) {
	for _, open := range s.OpenTransactions {
		require.Equal(w.t, []string{"before", "after"}, w.valuesOf(c.Topic(open.Topic), 3))
	}
}
