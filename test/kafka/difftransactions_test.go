package kafka_test

import (
	"cmp"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/testutil/kafkabatch"
)

// diffLongest is the longest timeout of a transaction that Kafka accepts by default.
const diffLongest = 15 * time.Minute

// diffProducer is a transactional producer on both sides. Each side has given it its own producer id.
type diffProducer struct {
	*differ
	id              string
	note            string // for its calls, in place of "transaction"
	timeout         time.Duration
	kafkaID, logdID int64
	connection      *diffSide // to logd, which asks for a retry if a call comes on another connection than the one before
}

func (d *differ) newProducer(name string, timeout time.Duration) *diffProducer {
	p := &diffProducer{differ: d, id: d.prefix + name, timeout: timeout, connection: newDiffSide(d.t, d.logd.brokers[0])}
	p.awaitCoordinator()
	return p
}

// transaction takes one transaction through all calls. It compares no later offsets, since Kafka gives one to each marker.
func (d *differ) transaction() {
	p := d.newProducer("producer", diffLongest)
	group := d.prefix + "transactional"
	isCommit := d.oneIn(2)
	d.withTopic("transactional", 1, nil, func(topic string) {
		d.call(p.describe())
		p.initialize()
		d.call(p.describe(), "transaction")
		p.enrol(topic, 0, 7)
		p.enrol(topic, 0)
		p.write(topic, 0, 0, kafkabatch.Of("open"))
		p.commitOffset(group, topic)
		fetchOffset := &kmsg.OffsetFetchRequest{
			Version: 7, Group: group, RequireStable: true, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: topic, Partitions: []int32{0}}},
		}
		d.call(fetchOffset, "transaction")
		d.call(p.describe(), "transaction")
		d.call(&kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: topic, Partitions: []int32{0}}}}, "transaction")
		p.callAs(func(producer int64) kmsg.Request {
			return &kmsg.ListTransactionsRequest{StateFilters: []string{"Ongoing"}, ProducerIDFilters: []int64{producer}}
		})

		p.end(isCommit)
		p.awaitMarkers()
		d.call(fetchOffset, "transaction")
		d.call(p.describe(), "transaction")
		p.end(isCommit) // a retry
		p.end(!isCommit)

		outcome := map[bool]string{true: "committed", false: "aborted"}[isCommit]
		d.call(&kmsg.DeleteGroupsRequest{Version: 2, Groups: []string{group}}, outcome)

		p.initialize()
		p.enrol(topic, 0) // the former epoch is fenced
	})
}

func (p *diffProducer) describe() kmsg.Request {
	return &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{p.id}}
}

func (p *diffProducer) inKafka() kmsg.DescribeTransactionsResponseTransactionState {
	return p.kafka.ask(p.describe()).(*kmsg.DescribeTransactionsResponse).TransactionStates[0]
}

func (p *diffProducer) awaitCoordinator() {
	p.await("Kafka's transaction coordinator", func() bool {
		p.kafka.ask(&kmsg.FindCoordinatorRequest{Version: 1, CoordinatorKey: p.id, CoordinatorType: 1})
		return p.inKafka().ErrorCode == kerr.TransactionalIDNotFound.Code
	})
}

func (p *diffProducer) awaitMarkers() {
	p.await("Kafka's markers", func() bool { return strings.HasPrefix(p.inKafka().State, "Complete") })
}

func (p *diffProducer) inLogd() kmsg.DescribeTransactionsResponseTransactionState {
	return p.logd.ask(p.describe()).(*kmsg.DescribeTransactionsResponse).TransactionStates[0]
}

func (p *diffProducer) initialize() {
	req := &kmsg.InitProducerIDRequest{
		Version: 4, TransactionalID: &p.id, TransactionTimeoutMillis: int32(p.timeout.Milliseconds()), ProducerID: -1, ProducerEpoch: -1,
	}
	p.callAs(func(int64) kmsg.Request { return req })
	p.kafkaID = p.inKafka().ProducerID
	p.logdID = p.inLogd().ProducerID
}

// callAs is call for a request that names the producer's id.
func (p *diffProducer) callAs(request func(producer int64) kmsg.Request) {
	p.callOn(p.connection, request)
}

func (p *diffProducer) callOn(logd *diffSide, request func(producer int64) kmsg.Request) kmsg.Response {
	req := request(p.kafkaID)
	p.sent[req.Key()] = true
	return p.finish(diffCall{req, p.title(req, cmp.Or(p.note, "transaction")), p.kafka.send(req), logd.send(request(p.logdID))})
}

// write returns Kafka's result. A batch needs no ticket, so it goes through any proxy.
func (p *diffProducer) write(topic string, partition, sequence int32, b kafkabatch.Batch) kmsg.ProduceResponseTopicPartition {
	return p.callOn(p.logd, func(producer int64) kmsg.Request {
		batch := b.From(producer, 0, sequence).InTransaction().Bytes()
		return &kmsg.ProduceRequest{Version: 9, TransactionID: &p.id, Acks: -1, TimeoutMillis: diffTimeout, Topics: []kmsg.ProduceRequestTopic{
			{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: batch}}},
		}}
	}).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
}

func (p *diffProducer) enrol(topic string, partitions ...int32) {
	version := p.version(kmsg.AddPartitionsToTxn)
	p.callAs(func(producer int64) kmsg.Request {
		return &kmsg.AddPartitionsToTxnRequest{
			Version: version, TransactionalID: p.id, ProducerID: producer,
			Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: topic, Partitions: partitions}},
		}
	})
}

func (p *diffProducer) commitOffset(group, topic string) {
	version := p.version(kmsg.AddOffsetsToTxn)
	p.callAs(func(producer int64) kmsg.Request {
		return &kmsg.AddOffsetsToTxnRequest{Version: version, TransactionalID: p.id, ProducerID: producer, Group: group}
	})
	p.callAs(func(producer int64) kmsg.Request {
		return &kmsg.TxnOffsetCommitRequest{
			Version: version, TransactionalID: p.id, ProducerID: producer, Group: group, Generation: -1,
			Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: topic, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 1, LeaderEpoch: -1}}}},
		}
	})
}

func (p *diffProducer) end(isCommit bool) {
	version := p.version(kmsg.EndTxn)
	p.callAs(func(producer int64) kmsg.Request {
		return &kmsg.EndTxnRequest{Version: version, TransactionalID: p.id, ProducerID: producer, Commit: isCommit}
	})
}
