package kafka_test

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil/kafkabatch"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// produceResult reads the response to a request of kafkabatch.Request with one batch.
func produceResult(conn *rawConn) (offset int64, _ error) {
	conn.t.Helper()
	result := receive[*kmsg.ProduceResponse](conn, kafkabatch.Request("")).Topics[0].Partitions[0]
	if err := kerr.ErrorForCode(result.ErrorCode); err != nil {
		require.EqualValues(conn.t, -1, result.BaseOffset)
		return -1, fmt.Errorf("%w %s", err, *result.ErrorMessage)
	}
	return result.BaseOffset, nil
}

func requireProducedAt(conn *rawConn, want int) {
	conn.t.Helper()
	offset, err := produceResult(conn)
	require.NoError(conn.t, err)
	require.EqualValues(conn.t, want, offset)
}

func requireProduceError(conn *rawConn, want *kerr.Error) {
	conn.t.Helper()
	_, err := produceResult(conn)
	require.ErrorIs(conn.t, err, want)
}

// producedPair returns a batch whose values are the offsets that its two records should get.
func producedPair(first int) kafkabatch.Batch {
	return kafkabatch.Of(strconv.Itoa(first), strconv.Itoa(first+1))
}

// requireProducedPairs fails unless a topic has exactly count records, each with its offset as its value.
func (c *cluster) requireProducedPairs(t *testing.T, topic string, count int) {
	t.Helper()
	next, err := c.log.Topic(topic).ProduceOnce(t.Context(), "end", &logv1.Record{})
	require.NoError(t, err)
	require.EqualValues(t, count, next)
	require.NoError(t, c.log.Topic(topic).ConsumeRange(t.Context(), 0, next, func(r *logv1.Record) error {
		require.Equal(t, fmt.Sprint(r.Offset), string(r.Value))
		return nil
	}))
}

func TestProduce(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	run := func(name string, test func(t *testing.T, conn *rawConn, topic string)) {
		t.Run(name, func(t *testing.T) {
			topic := strings.ReplaceAll(name, " ", "-")
			_, err := c.log.Topic(topic).Create(t.Context(), 0)
			require.NoError(t, err)
			test(t, dial(t, c.broker), topic)
		})
	}

	// KF2
	run("pipelined requests keep their order", func(t *testing.T, conn *rawConn, topic string) {
		var sent []*kmsg.ProduceRequest
		for i := range 70 {
			req := kafkabatch.Request(topic, producedPair(2*i).Compressed(kafkabatch.Codecs[i%len(kafkabatch.Codecs)]))
			req.Version = int16(i % 10)
			req.Acks = int16(i%3 - 1)
			conn.send(req)
			sent = append(sent, req)
		}
		for i, req := range sent {
			if req.Acks != 0 {
				require.EqualValues(t, 2*i, receive[*kmsg.ProduceResponse](conn, req).Topics[0].Partitions[0].BaseOffset)
			}
		}
		c.requireProducedPairs(t, topic, 2*len(sent))
	})

	// KF1
	run("the largest batch is appended whole or not at all", func(t *testing.T, conn *rawConn, topic string) {
		const count, size = 2048, record.MaxKafkaBatch/2048 - record.Overhead - 5
		conn.send(kafkabatch.Request(topic, kafkabatch.Zeros(count+1, size).Compressed(kafkabatch.ZstdStream)))
		requireProduceError(conn, kerr.MessageTooLarge)
		endsBadly := kafkabatch.Zeros(count/8, size)
		endsBadly.Records[len(endsBadly.Records)-1] = 2
		conn.send(kafkabatch.Request(topic, endsBadly))
		requireProduceError(conn, kerr.InvalidRecord)

		conn.send(kafkabatch.Request(topic, kafkabatch.Zeros(count, size).Compressed(kafkabatch.ZstdStream)))
		neighbour := dial(t, c.broker)
		before := 0
		for deadline := time.Now().Add(testTimeout); time.Now().Before(deadline); before++ {
			neighbour.send(kafkabatch.Request(topic, kafkabatch.Of("small")))
			offset, err := produceResult(neighbour)
			require.NoError(t, err)
			if offset != int64(before) {
				require.EqualValues(t, before+count, offset)
				break
			}
		}
		requireProducedAt(conn, before)
		last, err := c.log.Topic(topic).Read(t.Context(), uint64(before+count-1))
		require.NoError(t, err)
		require.Len(t, last.Value, size)
	})

	// KF3
	run("no batch overtakes a refused first one", func(t *testing.T, conn *rawConn, topic string) {
		second := kafkabatch.Request(topic, producedPair(2).From(1, 0, 102))
		conn.send(kafkabatch.Request(topic, kafkabatch.Zeros(2, record.MaxProduceBatch).From(1, 0, 100)))
		conn.send(second)
		requireProduceError(conn, kerr.RecordListTooLarge)
		requireProduceError(conn, kerr.OutOfOrderSequenceNumber)
		conn.send(kafkabatch.Request(topic, producedPair(0).From(1, 0, 100)))
		conn.send(second)
		conn.send(kafkabatch.Request(topic, producedPair(4).From(1, 1, 0)))
		conn.send(second)
		requireProducedAt(conn, 0)
		requireProducedAt(conn, 2)
		requireProducedAt(conn, 4)
		requireProduceError(conn, kerr.InvalidProducerEpoch)
		c.requireProducedPairs(t, topic, 6)
	})

	// KF8
	run("every partition has its own result", func(t *testing.T, conn *rawConn, topic string) {
		good := producedPair(0).Bytes()
		corrupt := producedPair(0).Bytes()
		corrupt[30]++
		req := kafkabatch.Request(topic)
		req.Topics[0].Partitions = []kmsg.ProduceRequestTopicPartition{
			{Records: corrupt}, {}, {Partition: -1, Records: good}, {Partition: 1, Records: good},
			{Records: append(producedPair(0).Bytes(), make([]byte, 17<<20)...)}, {Records: good},
		}
		for _, name := range []string{"missing", topic + ":0", "\xff"} {
			req.Topics = append(req.Topics, kafkabatch.Request(name, producedPair(0)).Topics...)
		}
		var codes []int16
		for _, topic := range ask[*kmsg.ProduceResponse](conn, req).Topics {
			for _, p := range topic.Partitions {
				codes = append(codes, p.ErrorCode)
				require.Equal(t, p.ErrorCode != 0, p.BaseOffset == -1)
			}
		}
		require.Equal(t, []int16{2, 87, 3, 3, 10, 0, 3, 17, 17}, codes)
		c.requireProducedPairs(t, topic, 2)
	})

	// KF9
	run("the partitions of a request are bounded", func(t *testing.T, conn *rawConn, topic string) {
		req := kafkabatch.Request(topic)
		req.Topics[0].Partitions = make([]kmsg.ProduceRequestTopicPartition, 19_999)
		resp := ask[*kmsg.ProduceResponse](conn, req)
		require.Len(t, resp.Topics[0].Partitions, 19_999)
		require.Less(t, len(resp.AppendTo(nil)), 1<<20)
		req.Topics = append(req.Topics, kafkabatch.Request(topic, producedPair(0)).Topics...)
		_, _ = conn.Write(new(kmsg.RequestFormatter).AppendRequest(nil, req, 2)) // the proxy need not read it all
		conn.requireClosed()
	})

	run("options", func(t *testing.T, conn *rawConn, topic string) {
		req := kafkabatch.Request(topic, producedPair(0))
		req.Acks = 2
		conn.send(req)
		requireProduceError(conn, kerr.InvalidRequiredAcks)
		req = kafkabatch.Request(topic, producedPair(0).From(7, 0, 0).InTransaction())
		req.TransactionID = new("unknown")
		conn.send(req)
		requireProduceError(conn, kerr.InvalidProducerIDMapping)
		req.Acks = 0
		conn.send(req)
		conn.requireClosed()
		c.requireProducedPairs(t, topic, 0)
	})

	run("a client without acks may leave at once", func(t *testing.T, conn *rawConn, topic string) {
		for i := range 100 {
			req := kafkabatch.Request(topic, producedPair(2*i))
			req.Acks = 0
			conn.send(req)
		}
		require.NoError(t, conn.Close())
		require.Eventually(t, func() bool {
			_, err := c.log.Topic(topic).Read(t.Context(), 199)
			return err == nil
		}, testTimeout, 5*time.Millisecond)
		c.requireProducedPairs(t, topic, 200)
	})

	run("a stranger is refused", func(t *testing.T, _ *rawConn, topic string) {
		conn := dial(t, c.addProxy(func(p *config.Proxy) { p.Principal = "stranger" }).broker)
		conn.send(kafkabatch.Request(topic, producedPair(0)))
		requireProduceError(conn, kerr.TopicAuthorizationFailed)
	})

	// KF9
	run("a stalled upload gives way", func(t *testing.T, _ *rawConn, topic string) {
		s := c.addProxy(func(p *config.Proxy) { p.Limits.Memory = 64 * config.MiB })
		frame := new(kmsg.RequestFormatter).AppendRequest(nil, kafkabatch.Request(topic, kafkabatch.Zeros(16, 1e6)), 1)
		stalled := dial(t, s.broker)
		_, err := stalled.Write(frame[:len(frame)-10]) // no socket holds that much, so the proxy has begun to read
		require.NoError(t, err)
		conn := dial(t, s.broker)
		conn.send(kafkabatch.Request(topic, kafkabatch.Zeros(1, 1e6)))
		requireProducedAt(conn, 0)
		stalled.requireClosed()
	})
}

// KF1, KF3: requests are in flight at each failure.
func TestProducesAreAppendedOnceThroughFailures(t *testing.T) {
	t.Parallel()
	c := start(t)
	patient := func(p *config.Proxy) { p.Produce.HoldTimeout = testTimeout }
	first := c.addProxy(patient)
	second := c.addProxy(patient)
	_, errPlain := c.log.Topic("plain").Create(t.Context(), 0)
	_, errOnce := c.log.Topic("once").Create(t.Context(), 0)
	require.NoError(t, errors.Join(errPlain, errOnce))

	conn := dial(t, first.broker)
	newID := func() int64 {
		return ask[*kmsg.InitProducerIDResponse](conn, &kmsg.InitProducerIDRequest{Version: 4}).ProducerID
	}
	id := newID()
	require.NotEqual(t, id, newID())
	sendFive := func(conn *rawConn, from int) {
		for at := from; at < from+10; at += 2 {
			conn.send(kafkabatch.Request("once", producedPair(at).From(id, 0, int32(at))))
		}
	}
	requireFive := func(conn *rawConn, from int) {
		t.Helper()
		for at := from; at < from+10; at += 2 {
			requireProducedAt(conn, at)
		}
	}

	plain := dial(t, first.broker)
	for at := 0; at < 1000; at += 2 {
		plain.send(kafkabatch.Request("plain", producedPair(at)))
	}
	requireFive(plain, 0)
	sendFive(conn, 0)
	c.killLeader()
	requireFive(conn, 0)
	for at := 10; at < 1000; at += 10 {
		requireFive(plain, at)
	}

	// The client changes its proxy, while the old one still works on the same batches.
	other := dial(t, second.broker)
	sendFive(conn, 10)
	sendFive(other, 10)
	requireFive(other, 10)
	requireFive(conn, 10)

	sendFive(conn, 20)
	requireProducedAt(conn, 20)
	require.NoError(t, first.Close())
	sendFive(other, 20)
	requireFive(other, 20)

	other.send(kafkabatch.Request("once", producedPair(32).From(id, 0, 32)))
	requireProduceError(other, kerr.OutOfOrderSequenceNumber)
	c.requireProducedPairs(t, "plain", 1000)
	c.requireProducedPairs(t, "once", 30)
}
