package e2e_test

import (
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/testutil/kafkabatch"
	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
)

var kafkaCrowdSize = flag.Int("kafka-connections", 500, "the connections of TestSystemKafkaClientsStayWithinASidecarsMemory")

// KF9. The proxy has the budget and the GOMEMLIMIT that it takes in a container of 256 MiB. Its connections send the
// largest batches and decompression bombs, stall, or never read, while one more client writes and reads.
func TestSystemKafkaClientsStayWithinASidecarsMemory(t *testing.T) {
	suite.Join(t, "kafka-memory")
	// Not parallel: it saturates the disk and the CPU.
	w := prepareFor(t, nil, 10*time.Minute, func(o *harness.Options) {
		o.Nodes = 1
		o.ProxyConfig = `limits { memory = "160MiB" }`
	})
	broker := net.JoinHostPort(w.Host(101), "9092")
	w.proxy.Args = append(w.proxy.Args, "-kafka", broker)
	w.proxy.Env = append(w.proxy.Env, "GOMEMLIMIT=192MiB")
	w.up()
	for _, topic := range []string{"large", "small"} {
		_, err := logv1.NewTopicsClient(w.naive()).Produce(w.ctx, &logv1.TopicProduceRequest{Topic: topic, Record: &logv1.Record{}})
		require.NoError(t, err)
	}
	neighbour, err := kgo.NewClient(kgo.SeedBrokers(broker), kgo.ConsumeTopics("small"), kgo.DefaultProduceTopic("small"))
	require.NoError(t, err)
	defer neighbour.Close()

	ctx, leave := context.WithCancel(w.ctx)
	var senders, idlers sync.WaitGroup
	defer senders.Wait()
	defer idlers.Wait()
	defer leave()
	dial := func() net.Conn {
		conn, err := net.Dial("tcp", broker)
		require.NoError(t, err)
		context.AfterFunc(ctx, func() { _ = conn.Close() })
		return conn
	}
	kinds := kafkaCrowd()
	require.NoError(t, kinds[0].produce(dial()), "the records for the fetches")
	var open, served atomic.Int32
	for i := range *kafkaCrowdSize {
		kind := kinds[i%len(kinds)]
		conn := dial()
		if kind.neverReads {
			idlers.Go(func() { _, _ = conn.Write(kind.frames) }) // the proxy may close it
			continue
		}
		open.Add(1)
		senders.Go(func() {
			defer open.Add(-1)
			err := kind.produce(conn)
			// On a busy machine, the test's own upload may count as stalled.
			isCut := errors.Is(err, io.EOF) || errors.As(err, new(*net.OpError))
			if errors.Is(err, kind.want) {
				served.Add(1)
			} else if !isCut {
				assert.ErrorIs(t, err, kerr.NotEnoughReplicas)
			}
		})
	}
	var slowestWrite, slowestRead time.Duration
	rounds := 0
	for ; rounds < 3 || open.Load() > 0; rounds++ {
		write, read := kafkaRoundTrip(ctx, t, neighbour)
		slowestWrite = max(slowestWrite, write)
		slowestRead = max(slowestRead, read)
	}
	require.Positive(t, served.Load())

	neighbour.Close()
	leave()
	w.until("all memory is released", func() error {
		values, err := harness.Metrics(w.ctx, w.proxy.Admin)
		for _, use := range []string{"windows", "requests", "expansion", "responses", "streams"} {
			if held, ok := values[fmt.Sprintf("logproxy_memory_reserved_bytes{use=%q}", use)]; !ok || held != 0 {
				err = errors.Join(err, fmt.Errorf("the proxy holds %v bytes for %s", held, use))
			}
		}
		return err
	})
	peak, err := w.proxy.PeakMemory()
	require.NoError(t, err)
	t.Logf("peak %d MiB; %d batches served; in %d rounds, the neighbour's slowest write took %v, and its slowest read %v",
		peak>>20, served.Load(), rounds, slowestWrite, slowestRead)
	require.Less(t, peak, int64(256<<20))
}

// kafkaRoundTrip writes a record and reads it back.
func kafkaRoundTrip(ctx context.Context, t *testing.T, cl *kgo.Client) (write, read time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	start := time.Now()
	sent, err := cl.ProduceSync(ctx, kgo.SliceRecord(make([]byte, 1000))).First()
	require.NoError(t, err)
	write = time.Since(start)
	for last := int64(-1); last < sent.Offset; {
		fetches := cl.PollFetches(ctx)
		require.NoError(t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) { last = r.Offset })
	}
	return write, time.Since(start) - write
}

// kafkaCrowdKind is what some of the connections send. They share its bytes, so that the test needs no gigabytes itself.
type kafkaCrowdKind struct {
	frames     []byte
	neverReads bool
	want       error // the outcome of a Produce that has found memory
}

// kafkaCrowd returns the kinds of connections. The first sends a valid batch.
func kafkaCrowd() (kinds []kafkaCrowdKind) {
	frame := func(req kmsg.Request) []byte { return new(kmsg.RequestFormatter).AppendRequest(nil, req, 1) }
	partition := kmsg.NewFetchRequestTopicPartition()
	partition.PartitionMaxBytes = 50 << 20
	fetch := kmsg.NewPtrFetchRequest()
	fetch.Version = 11
	fetch.Topics = []kmsg.FetchRequestTopic{{Topic: "large", Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
	var fetches []byte
	for range 20 { // their responses exceed the sockets' buffers
		fetches = append(fetches, frame(fetch)...)
	}
	largest := kafkabatch.Zeros(2048, 8170)
	bomb := kafkabatch.Zeros(100, 1e6)
	for _, codec := range kafkabatch.Codecs {
		kinds = append(kinds,
			kafkaCrowdKind{frames: frame(kafkabatch.Request("large", largest.Compressed(codec)))},
			kafkaCrowdKind{frames: frame(kafkabatch.Request("large", bomb.Compressed(codec))), want: kerr.MessageTooLarge},
			kafkaCrowdKind{frames: fetches, neverReads: true})
	}
	return append(kinds, kafkaCrowdKind{frames: kinds[0].frames[:15<<20], neverReads: true})
}

func (k kafkaCrowdKind) produce(conn net.Conn) error {
	if _, err := conn.Write(k.frames); err != nil {
		return err
	}
	var size uint32
	if err := binary.Read(conn, binary.BigEndian, &size); err != nil {
		return err
	}
	frame := make([]byte, size)
	if _, err := io.ReadFull(conn, frame); err != nil {
		return err
	}
	const headerBytes = 5
	resp := kmsg.ProduceResponse{Version: 9}
	if err := resp.ReadFrom(frame[headerBytes:]); err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}
