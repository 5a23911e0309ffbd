package kafka_test

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/testutil/kafkabatch"
)

// transactor is a transactional producer of one topic, whose requests a test sends one by one. The topic's name also serves as
// its id and its group.
type transactor struct {
	*rawConn
	name      string
	producer  int64
	epoch     int16
	sequences map[int32]int32
}

// newTransactor returns one that has yet to call init.
func newTransactor(t testing.TB, broker, name string) *transactor {
	return &transactor{rawConn: dial(t, broker), name: name, producer: -1, epoch: -1}
}

// beginTransactor returns one with a new epoch.
func beginTransactor(t testing.TB, broker, name string) *transactor {
	t.Helper()
	x := newTransactor(t, broker, name)
	require.NoError(t, x.init(time.Hour))
	return x
}

// reconnect returns the same producer on a new connection. The old one stays open, like one whose packets are delayed.
func (x *transactor) reconnect(broker string) *transactor {
	moved := *x
	moved.rawConn = dial(x.t, broker)
	return &moved
}

// persist repeats a request after a retriable error, as a live client does.
func persist(send func() error) (err error) {
	for deadline := time.Now().Add(testTimeout); time.Now().Before(deadline); time.Sleep(time.Millisecond) {
		err = send()
		if !kerr.IsRetriable(err) && !errors.Is(err, kerr.ConcurrentTransactions) || errors.Is(err, kerr.UnknownTopicOrPartition) {
			break
		}
	}
	return err
}

func (x *transactor) initOnce(timeout time.Duration) error {
	resp := ask[*kmsg.InitProducerIDResponse](x.rawConn, &kmsg.InitProducerIDRequest{
		Version: 4, TransactionalID: &x.name, TransactionTimeoutMillis: int32(timeout.Milliseconds()), ProducerID: x.producer, ProducerEpoch: x.epoch,
	})
	if resp.ErrorCode == 0 {
		x.producer = resp.ProducerID
		x.epoch = resp.ProducerEpoch
		x.sequences = map[int32]int32{}
	}
	return kerr.ErrorForCode(resp.ErrorCode)
}

func (x *transactor) init(timeout time.Duration) error {
	return persist(func() error { return x.initOnce(timeout) })
}

// enrolOnce returns the result for each of the given partitions of each topic.
func (x *transactor) enrolOnce(topics []string, partitions ...int32) (results []error) {
	req := &kmsg.AddPartitionsToTxnRequest{Version: 3, TransactionalID: x.name, ProducerID: x.producer, ProducerEpoch: x.epoch}
	for _, topic := range topics {
		req.Topics = append(req.Topics, kmsg.AddPartitionsToTxnRequestTopic{Topic: topic, Partitions: partitions})
	}
	for _, topic := range ask[*kmsg.AddPartitionsToTxnResponse](x.rawConn, req).Topics {
		for _, p := range topic.Partitions {
			results = append(results, kerr.ErrorForCode(p.ErrorCode))
		}
	}
	return results
}

func (x *transactor) enrol(partitions ...int32) error {
	return persist(func() error { return x.enrolOnce([]string{x.name}, partitions...)[0] })
}

// produce sends one record.
func (x *transactor) produce(partition int32, value string) error {
	req := kafkabatch.Request(x.name, kafkabatch.Of(value).From(x.producer, x.epoch, x.sequences[partition]).InTransaction())
	req.TransactionID = &x.name
	req.Topics[0].Partitions[0].Partition = partition
	err := persist(func() error {
		return kerr.ErrorForCode(ask[*kmsg.ProduceResponse](x.rawConn, req).Topics[0].Partitions[0].ErrorCode)
	})
	if err == nil {
		x.sequences[partition]++
	}
	return err
}

// write enrols a partition, and sends one record.
func (x *transactor) write(partition int32, value string) {
	x.t.Helper()
	require.NoError(x.t, x.enrol(partition))
	require.NoError(x.t, x.produce(partition, value))
}

// offsetOnce sends the group's offset for partition 0.
func (x *transactor) offsetOnce(offset int64) error {
	topic := kmsg.TxnOffsetCommitRequestTopic{Topic: x.name, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset}}}
	resp := ask[*kmsg.TxnOffsetCommitResponse](x.rawConn, &kmsg.TxnOffsetCommitRequest{
		Version: 3, TransactionalID: x.name, Group: x.name, ProducerID: x.producer, ProducerEpoch: x.epoch, Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{topic},
	})
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

// addOffset makes both calls for an offset.
func (x *transactor) addOffset(offset int64) {
	x.t.Helper()
	req := &kmsg.AddOffsetsToTxnRequest{Version: 3, TransactionalID: x.name, ProducerID: x.producer, ProducerEpoch: x.epoch, Group: x.name}
	require.NoError(x.t, persist(func() error { return kerr.ErrorForCode(ask[*kmsg.AddOffsetsToTxnResponse](x.rawConn, req).ErrorCode) }))
	require.NoError(x.t, persist(func() error { return x.offsetOnce(offset) }))
}

func (x *transactor) endOnce(isCommit bool) error {
	req := &kmsg.EndTxnRequest{Version: 3, TransactionalID: x.name, ProducerID: x.producer, ProducerEpoch: x.epoch, Commit: isCommit}
	return kerr.ErrorForCode(ask[*kmsg.EndTxnResponse](x.rawConn, req).ErrorCode)
}

func (x *transactor) commit() error { return persist(func() error { return x.endOnce(true) }) }

func (x *transactor) abort() error { return persist(func() error { return x.endOnce(false) }) }

// stableOffset returns the group's offset in partition 0, as a consumer with read_committed asks for it.
func (x *transactor) stableOffset() (int64, error) {
	req := &kmsg.OffsetFetchRequest{Version: 7, Group: x.name, RequireStable: true, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: x.name, Partitions: []int32{0}}}}
	got := ask[*kmsg.OffsetFetchResponse](x.rawConn, req).Topics[0].Partitions[0]
	return got.Offset, kerr.ErrorForCode(got.ErrorCode)
}

func (x *transactor) requireOffset(want int64) {
	x.t.Helper()
	got, err := x.stableOffset()
	require.NoError(x.t, err)
	require.Equal(x.t, want, got)
}
