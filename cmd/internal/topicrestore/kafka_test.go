package topicrestore

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/txntest"
	"github.com/logd-io/logd/pkg/client"
)

func (s *site) createByKafka(topic string, settings map[string]string) {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: topic, NumPartitions: 2, ReplicationFactor: 3}}
	for name, value := range settings {
		req.Topics[0].Configs = append(req.Topics[0].Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	resp, err := req.RequestWith(s.ctx, s.kafka())
	require.NoError(s.t, err)
	require.NoError(s.t, kerr.ErrorForCode(resp.Topics[0].ErrorCode))
}

func order(value string) *kgo.Record {
	return &kgo.Record{Topic: "orders", Key: []byte(value), Value: []byte(value)}
}

func (s *site) poll(c *kgo.Client, n int) (values []string) {
	for len(values) < n {
		fetches := c.PollFetches(s.ctx)
		require.NoError(s.t, fetches.Err())
		for r := range fetches.RecordsAll() {
			values = append(values, string(r.Value))
		}
	}
	return values
}

func TestARestoreGivesWayToATransactionThatStaysOpen(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, nil)
	s.produce("orders", "saved")
	file := s.backup()
	txn := txntest.New(t, s.Kafka(), "shop").Write(order("open"))
	source, err := openBackup(file)
	require.NoError(t, err)
	connect := s.connect()
	o := Options{Topic: "orders", Replace: true, WorkDir: t.TempDir(), Approve: func(*Plan) error { return nil }}
	o.Source.Backup = source
	o.OnStep = at(Awaiting, func() { connect.Timeout = 3 * time.Second })
	_, err = Run(s.ctx, cli.Env{}, connect, o)
	require.ErrorIs(t, err, errAborted)
	require.ErrorContains(t, err, `the transaction "shop" of topic "orders" is still open`)

	s.produce("orders", "afterwards")
	txn.Commit()
	require.Len(t, s.keysIn("orders", client.Range{}), 3)
	s.mustRestore(file, Options{Replace: true, WorkDir: o.WorkDir})
	require.Equal(t, []string{"saved"}, s.keysIn("orders", client.Range{}))
}

func TestKafkasTopicReturnsWithItsSettingsAndWithoutOpenRecords(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, nil)
	s.createByKafka("orders", map[string]string{
		"cleanup.policy": "compact", "compression.type": "zstd", "message.timestamp.type": "LogAppendTime", "segment.ms": "60000",
	})
	txn := txntest.New(t, s.Kafka(), "shop")
	txn.Write(order("read"), order("committed")).Commit()
	txn.Write(order("aborted")).Abort()
	txn.Write(order("open"))
	s.commit("orders", 1)
	file := s.backup()
	want := contentsOf(t, file, "orders")
	require.Contains(t, want.Topics[0].KafkaSettings, "logd.replication.factor")

	// The transaction is still open at the fence. Its commit is acknowledged, so the backup of the replaced topic must have it.
	result := s.mustRestore(file, Options{Replace: true, OnStep: at(Awaiting, txn.Commit)})
	require.Equal(t, []string{"billing"}, result.Groups)
	require.Len(t, contentsOf(t, result.Replaced, "orders").Records["orders"], 3)
	got := s.contents("orders")
	// Deleting the replaced topic makes the node pack its log. That may have compacted the restored topic by now.
	require.GreaterOrEqual(t, got.Topics[0].Clean, want.Topics[0].Clean)
	got.Topics[0].Clean = want.Topics[0].Clean
	require.Equal(t, want, got)

	txntest.New(t, s.Kafka(), "shop").Write(order("afterwards")).Commit()
	member := s.kafka(kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.FetchIsolationLevel(kgo.ReadUncommitted()))
	require.Equal(t, []string{"committed", "afterwards"}, s.poll(member, 2))

	// The member keeps running, although it has read beyond the backup.
	s.mustRestore(file, Options{Replace: true})
	s.produce("orders", "new")
	for isNew := false; !isNew; { // it may report the time without the topic, or begin again at its restored offset
		require.NoError(t, s.ctx.Err())
		member.PollFetches(s.ctx).EachRecord(func(r *kgo.Record) { isNew = isNew || string(r.Key) == "new" })
	}
}

func TestKafkasClientsWaitForARestore(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, nil)
	s.createByKafka("orders", nil)
	s.produce("other", "x")
	writer := s.kafka(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	require.NoError(t, writer.ProduceSync(s.ctx, order("read"), order("unread")).FirstErr())
	s.commit("orders", 1)
	file := s.backup()
	s.delete("orders")

	produced := make(chan error, 1)
	var member *kgo.Client
	s.mustRestore(file, Options{OnStep: func(step Step) {
		switch step { //nolint:exhaustive // the others need no check
		case Copying: // the topic is missing, and this producer would create it
			s.kafka(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.AllowAutoTopicCreation(), kgo.UnknownTopicRetries(-1)).
				Produce(s.ctx, order("waiting"), func(_ *kgo.Record, err error) { produced <- err })
		case Promoting:
			s.requireRetryable()
			member = s.kafka(kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()))
			both := s.kafka(kgo.ConsumeTopics("orders", "other"))
			require.Equal(t, []string{"of x"}, s.poll(both, 1))
		}
	}})
	require.NoError(t, testutil.Receive(t, timeout, produced, "the waiting record"))
	require.Equal(t, []string{"unread", "waiting"}, s.poll(member, 2))
}

// requireRetryable sends single requests about "orders", which must fail with codes that clients retry.
func (s *site) requireRetryable() {
	broker := s.kafka().SeedBrokers()[0]
	check := func(want *kerr.Error, code int16) {
		s.t.Helper()
		require.Equal(s.t, want, kerr.TypedErrorForCode(code))
	}
	list := kmsg.NewPtrListOffsetsRequest()
	list.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: "orders", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: -1, CurrentLeaderEpoch: -1}}}}
	listed, err := list.RequestWith(s.ctx, broker)
	require.NoError(s.t, err)
	check(kerr.NotLeaderForPartition, listed.Topics[0].Partitions[0].ErrorCode)

	fetch := kmsg.NewPtrOffsetFetchRequest()
	fetch.Groups = []kmsg.OffsetFetchRequestGroup{{Group: "billing", MemberEpoch: -1, Topics: []kmsg.OffsetFetchRequestGroupTopic{{Topic: "orders", Partitions: []int32{0}}}}}
	fetched, err := fetch.RequestWith(s.ctx, broker)
	require.NoError(s.t, err)
	check(kerr.CoordinatorLoadInProgress, fetched.Groups[0].ErrorCode)

	commit := kmsg.NewPtrOffsetCommitRequest()
	commit.Group = "billing"
	commit.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: "orders", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{}}}}
	committed, err := commit.RequestWith(s.ctx, broker)
	require.NoError(s.t, err)
	check(kerr.CoordinatorLoadInProgress, committed.Topics[0].Partitions[0].ErrorCode)

	err = s.kafka(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DisableIdempotentWrite(), kgo.RecordRetries(1)).ProduceSync(s.ctx, order("impatient")).FirstErr()
	require.ErrorIs(s.t, err, kerr.NotEnoughReplicas)
}
