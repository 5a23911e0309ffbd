package e2e_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/test/harness"
)

const (
	largeReaderCount = 50
	largeRecordCount = 4
	largeValueBytes  = record.MaxLargeBytes - 32
)

// The proxy has the budget and the GOMEMLIMIT that it takes in a container of 256 MiB. Each reader has a topic of its own,
// so they share nothing. The values are zeros, which take six bytes each in JSON.
func TestSystemKafkaClientsStayWithinASidecarsMemoryWithLargeRecords(t *testing.T) {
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
	writeLargeTopics(w.ctx, t, broker)

	kinds := []largeReader{
		{name: "kafka", read: fetchLarge}, {name: "stream", read: streamLarge}, {name: "offset", read: readLarge},
		httpLargeReader("GET", "records", 1), httpLargeReader("GET", "records?order=newest", 1),
		httpLargeReader("POST", "queues/q/receive", largeRecordCount), httpLargeReader("POST", "cursors/c/next?n=10", largeRecordCount),
	}
	began := time.Now()
	var readers errgroup.Group
	for i := range largeReaderCount {
		kind := kinds[i%len(kinds)]
		readers.Go(func() error {
			if err := kind.read(w.ctx, largeSource{w.proxy.Addr, broker, fmt.Sprint("t", i)}); err != nil {
				return fmt.Errorf("%s: %w", kind.name, err)
			}
			return nil
		})
	}
	require.NoError(t, readers.Wait())
	peak, err := w.proxy.PeakMemory()
	require.NoError(t, err)
	t.Logf("peak %d MiB; the readers took %v", peak>>20, time.Since(began))
	require.Less(t, peak, int64(256<<20))
}

func writeLargeTopics(ctx context.Context, t *testing.T, broker string) {
	producer, err := kgo.NewClient(kgo.SeedBrokers(broker), kgo.ProducerBatchMaxBytes(9<<20))
	require.NoError(t, err)
	defer producer.Close()
	value := make([]byte, largeValueBytes)
	for i := range largeReaderCount {
		topic := kmsg.CreateTopicsRequestTopic{Topic: fmt.Sprint("t", i), NumPartitions: 1, ReplicationFactor: -1}
		topic.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "max.message.bytes", Value: new("8388608")}}
		created, err := (&kmsg.CreateTopicsRequest{TimeoutMillis: 30_000, Topics: []kmsg.CreateTopicsRequestTopic{topic}}).RequestWith(ctx, producer)
		require.NoError(t, err)
		require.Zero(t, created.Topics[0].ErrorCode)
		for range largeRecordCount {
			require.NoError(t, producer.ProduceSync(ctx, &kgo.Record{Topic: topic.Topic, Value: value}).FirstErr())
		}
	}
}

type largeSource struct{ proxy, broker, topic string }

type largeReader struct {
	name string
	read func(context.Context, largeSource) error
}

func checkLarge(value []byte) error {
	if len(value) != largeValueBytes {
		return fmt.Errorf("a value has %d bytes", len(value))
	}
	return nil
}

func fetchLarge(ctx context.Context, from largeSource) error {
	consumer, err := kgo.NewClient(kgo.SeedBrokers(from.broker), kgo.ConsumeTopics(from.topic))
	if err != nil {
		return err
	}
	defer consumer.Close()
	for range largeRecordCount {
		fetches := consumer.PollRecords(ctx, 1)
		if err := fetches.Err(); err != nil {
			return err
		}
		if err := checkLarge(fetches.Records()[0].Value); err != nil {
			return err
		}
	}
	return nil
}

func streamLarge(ctx context.Context, from largeSource) error {
	cl, err := client.Dial(from.proxy, nil)
	if err != nil {
		return err
	}
	defer cl.Close()
	return cl.Topic(from.topic).ConsumeRange(ctx, 0, largeRecordCount, func(r *logv1.Record) error { return checkLarge(r.GetValue()) })
}

func readLarge(ctx context.Context, from largeSource) error {
	cl, err := client.Dial(from.proxy, nil)
	if err != nil {
		return err
	}
	defer cl.Close()
	for offset := uint64(0); offset < largeRecordCount; {
		r, err := cl.Topic(from.topic).Read(ctx, offset)
		if apierr.ReasonOf(err) == apierr.ReasonOverloaded { // a single read waits only ten seconds for memory
			continue
		}
		if err != nil {
			return err
		}
		if err := checkLarge(r.GetValue()); err != nil {
			return err
		}
		offset++
	}
	return nil
}

// httpLargeReader makes a request until it has succeeded so many times. Together, the responses have all records.
func httpLargeReader(method, route string, calls int) largeReader {
	return largeReader{name: route, read: func(ctx context.Context, from largeSource) error {
		var total int64
		for left := calls; left > 0; {
			req, err := http.NewRequestWithContext(ctx, method, "http://"+from.proxy+"/v1/topics/"+from.topic+"/"+route, nil)
			if err != nil {
				return err
			}
			resp, err := testutil.OneShot().Do(req)
			if err != nil {
				return err
			}
			var start strings.Builder
			_, _ = io.CopyN(&start, resp.Body, 300) // the next copy reports an error
			size, err := io.Copy(io.Discard, resp.Body)
			_ = resp.Body.Close()
			switch {
			case err != nil:
				return err
			case resp.StatusCode == http.StatusOK:
				total += size + int64(start.Len())
				left--
			case !strings.Contains(start.String(), string(apierr.ReasonOverloaded)):
				return fmt.Errorf("%s: %s", resp.Status, &start)
			}
		}
		if total < 6*largeValueBytes*largeRecordCount {
			return fmt.Errorf("the responses have only %d bytes", total)
		}
		return nil
	}}
}
