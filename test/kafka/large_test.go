package kafka_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil/kafkabatch"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/tlsconf"
)

const (
	allowsLargest = "max.message.bytes=8388608"
	// largestValue leaves space for a short key and the timestamp.
	largestValue = record.MaxLargeBytes - 32
)

// noise returns bytes that do not compress, and are the same for the same size.
func noise(size int) []byte {
	value := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(size), byte(size >> 8)}).Read(value)
	return value
}

// sizedBatch returns a batch with a record of noise for each size. Record i has the key k<i>.
func sizedBatch(sizes ...int) kafkabatch.Batch {
	var records []kmsg.Record
	for i, size := range sizes {
		records = append(records, kmsg.Record{Key: fmt.Append(nil, "k", i), Value: noise(size), TimestampDelta64: time.Now().UnixMilli()})
	}
	return kafkabatch.New(records...)
}

func produceBatch(conn *rawConn, topic string, b kafkabatch.Batch) error {
	conn.t.Helper()
	conn.send(kafkabatch.Request(topic, b))
	_, err := produceResult(conn)
	return err
}

// checkNoise does not print the values, which have megabytes.
func checkNoise(r *logv1.Record, size int) error {
	if !bytes.Equal(r.GetValue(), noise(size)) {
		return fmt.Errorf("offset %d has %d bytes, which are not the %d that were written", r.GetOffset(), len(r.GetValue()), size)
	}
	return nil
}

// dialLeader connects to the leader itself, with the certificate of proxy1 or admin.
func (c *cluster) dialLeader(name string) *client.Client {
	c.t.Helper()
	leader, err := c.WaitLeader(c.t.Context())
	require.NoError(c.t, err)
	files := c.certificate(name)
	cert, err := tlsconf.Load(tlsconf.Files{CA: files.CAFile, Cert: files.CertFile, Key: files.KeyFile})
	require.NoError(c.t, err)
	cl, err := client.Dial(leader.Addr(), cert.Client(tlsconf.ALPNgRPC, "", ""))
	require.NoError(c.t, err)
	c.t.Cleanup(func() { _ = cl.Close() })
	return cl
}

func TestMaxMessageBytesDecidesWhatAProducerMayWrite(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	conn := dial(t, c.broker)
	admin := topicAdmin{conn}
	shown := func(topic string) string {
		return *admin.describe(kmsg.ConfigResourceTypeTopic, topic, "max.message.bytes").Configs[0].Value
	}

	c.createTopic("plain", 1)
	atKafkasLimit := sizedBatch(1_048_509)
	require.Len(t, atKafkasLimit.Bytes(), 1_048_588)
	require.NoError(t, produceBatch(conn, "plain", atKafkasLimit))
	err := produceBatch(conn, "plain", sizedBatch(1<<20))
	require.ErrorIs(t, err, kerr.MessageTooLarge)
	require.ErrorContains(t, err, "max.message.bytes")
	require.ErrorIs(t, produceBatch(conn, "plain", sizedBatch(1, 1<<20)), kerr.MessageTooLarge, "Java splits the batch")
	require.ErrorIs(t, produceBatch(conn, "plain", sizedBatch(1<<20, 1)), kerr.RecordListTooLarge, "splitting would not help")

	c.createTopic("small", 1, "max.message.bytes=1000")
	require.NoError(t, produceBatch(conn, "small", sizedBatch(900)))
	require.ErrorIs(t, produceBatch(conn, "small", sizedBatch(600, 600)), kerr.MessageTooLarge)
	zeros := kafkabatch.New(kmsg.Record{Value: make([]byte, 100_000)}).Compressed(kafkabatch.Zstd)
	require.NoError(t, produceBatch(conn, "small", zeros), "the limit counts the batch as it was sent")

	c.createTopic("files", 2, "max.message.bytes=20000000")
	require.Equal(t, "8388608", shown("files"))
	conn.send(kafkabatch.Request("files", sizedBatch(1, largestValue, 1), sizedBatch(largestValue)))
	for _, p := range receive[*kmsg.ProduceResponse](conn, kafkabatch.Request("")).Topics[0].Partitions {
		require.Zero(t, p.ErrorCode, "partition %d", p.Partition)
	}
	require.ErrorIs(t, produceBatch(conn, "files", sizedBatch(record.MaxLargeBytes)), kerr.MessageTooLarge)
	require.ErrorContains(t, produceBatch(conn, "files", kafkabatch.New(kmsg.Record{Key: noise(2 << 20)})), "the key and headers")
	_, err = c.log.Topic("files:0").ProduceOnce(t.Context(), "native", &logv1.Record{Value: noise(record.MaxBytes + 1)})
	require.Equal(t, apierr.ReasonInvalid, apierr.ReasonOf(err), "native writes keep their limit")

	admin.is(nil, admin.alter("files", "max.message.bytes=2000000"))
	require.Equal(t, "2000000", shown("files"))
	require.ErrorIs(t, produceBatch(conn, "files", sizedBatch(2_000_000)), kerr.MessageTooLarge)
	stored, err := c.log.Topic("files:1").Read(t.Context(), 0)
	require.NoError(t, err, "a lower limit hides no stored record")
	require.NoError(t, checkNoise(stored, largestValue))
}

func TestALoweredRecordSizeOfTheNodeLimitsLargeRecordsToo(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode, func(o *devcluster.Options) {
		o.Configure = func(n *config.Node) { n.Log.MaxRecordSize = 100 * config.KiB }
	})
	c.createTopic("files", 1, allowsLargest)
	require.ErrorIs(t, produceBatch(dial(t, c.broker), "files", sizedBatch(200_000)), kerr.MessageTooLarge)
}

// largeSizes are the values of a topic in which small and large records alternate, and each large one needs more memory.
var largeSizes = []int{10, 2 << 20, 11, 12, 5 << 20, largestValue, 13}

func (c *cluster) createLargeTopic(name string) {
	c.t.Helper()
	c.createTopic(name, 1, allowsLargest)
	_, err := c.log.Topic(name).Set(c.t.Context(), client.TopicSettings{Keys: new(logv1.KeyMode_KEY_MODE_HISTORY)})
	require.NoError(c.t, err)
	require.NoError(c.t, produceBatch(dial(c.t, c.broker), name, sizedBatch(largeSizes...)))
}

func TestNativeReadersGetLargeRecords(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	c.createLargeTopic("files")
	// Its budget has space for only one of the largest records in each use, so the readers must take turns.
	tight := c.addProxy(func(p *config.Proxy) { p.Limits.Memory = 64 * config.MiB })
	viaTight, err := client.Dial(tight.Addr(), nil)
	require.NoError(t, err)
	t.Cleanup(func() { _ = viaTight.Close() })

	for route, cl := range map[string]*client.Client{"proxy": c.log, "tight": viaTight, "node": c.dialLeader("admin")} {
		t.Run(route, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
			defer cancel()
			var readers errgroup.Group
			for name, read := range largeReaders {
				readers.Go(func() error {
					records, err := read(ctx, cl.Topic("files"), route)
					for i := 0; err == nil && i < len(largeSizes); i++ {
						if i == len(records) {
							return fmt.Errorf("%s: only %d records", name, i)
						}
						err = checkNoise(records[i], largeSizes[i])
					}
					if err != nil {
						return fmt.Errorf("%s: %w", name, err)
					}
					return nil
				})
			}
			require.NoError(t, readers.Wait())
		})
	}
}

var errHasAll = errors.New("the reader has all records")

// largeReaders each return the records of a topic of createLargeTopic. name is free for a cursor or a queue.
var largeReaders = map[string]func(ctx context.Context, topic *client.Topic, name string) ([]*logv1.Record, error){
	"offset": func(ctx context.Context, topic *client.Topic, _ string) ([]*logv1.Record, error) {
		return readEach(func(i int) (*logv1.Record, error) { return topic.Read(ctx, uint64(i)) })
	},
	"key": func(ctx context.Context, topic *client.Topic, _ string) ([]*logv1.Record, error) {
		return readEach(func(i int) (*logv1.Record, error) { return topic.Key(fmt.Sprint("k", i)).Get(ctx) })
	},
	"keys": func(ctx context.Context, topic *client.Topic, _ string) ([]*logv1.Record, error) {
		return topic.Keys("k0", "k1", "k2", "k3", "k4", "k5", "k6").Get(ctx)
	},
	"stream": func(ctx context.Context, topic *client.Topic, _ string) (all []*logv1.Record, _ error) {
		err := topic.ConsumeRange(ctx, 0, uint64(len(largeSizes)), func(r *logv1.Record) error {
			all = append(all, r)
			return nil
		})
		return all, err
	},
	"cursor": func(ctx context.Context, topic *client.Topic, name string) ([]*logv1.Record, error) {
		var last *logv1.ConsumeResponse
		return readEach(func(int) (_ *logv1.Record, err error) {
			last, err = topic.Cursor(name).Next(ctx, last.GetDone(), time.Second)
			return last.GetRecord(), err
		})
	},
	"cursor's stream": func(ctx context.Context, topic *client.Topic, name string) (all []*logv1.Record, _ error) {
		err := topic.Cursor(name+"-stream").Follow(ctx, client.FollowOptions{}, func(r *logv1.ConsumeResponse) error {
			all = append(all, r.GetRecord())
			if len(all) == len(largeSizes) {
				return errHasAll
			}
			return nil
		})
		if errors.Is(err, errHasAll) {
			return all, nil
		}
		return all, err
	},
	"jobs": func(ctx context.Context, topic *client.Topic, name string) (all []*logv1.Record, _ error) {
		queue := topic.Queue(name + "-listed")
		if _, err := queue.Ensure(ctx, &logv1.QueueSettings{}); err != nil {
			return nil, err
		}
		for j, err := range queue.Jobs(ctx, client.JobFilter{}) {
			if err != nil {
				return nil, err
			}
			all = append(all, j.GetRecord())
		}
		return all, nil
	},
	"worker": workOnLargeJobs,
}

func readEach(read func(i int) (*logv1.Record, error)) (all []*logv1.Record, _ error) {
	for i := range largeSizes {
		r, err := read(i)
		if err != nil {
			return nil, err
		}
		all = append(all, r)
	}
	return all, nil
}

// workOnLargeJobs asks for the next jobs with each acknowledgement, as the Go client's workers do.
func workOnLargeJobs(ctx context.Context, topic *client.Topic, name string) (all []*logv1.Record, err error) {
	queue := topic.Queue(name)
	opt := client.ReceiveOptions{Worker: "w", Max: 10}
	var got []*logv1.Delivery
	for len(all) < len(largeSizes) {
		if len(got) == 0 {
			got, err = queue.Receive(ctx, opt)
			if err != nil {
				return nil, err
			}
			continue
		}
		var receipts []string
		for _, d := range got {
			if isLarge := record.IsLarge(len(d.GetRecord().GetValue())); d.GetAttempt() != 1 || isLarge && len(got) > 1 {
				return nil, fmt.Errorf("offset %d came in attempt %d, as one of %d jobs", d.GetRecord().GetOffset(), d.GetAttempt(), len(got))
			}
			all = append(all, d.GetRecord())
			receipts = append(receipts, d.GetReceipt())
		}
		acked, err := queue.AckAndReceive(ctx, opt, receipts...)
		if err != nil {
			return nil, err
		}
		got = acked.GetDeliveries()
	}
	return all, nil
}

// A released proxy has reserved only a few megabytes. It makes these calls, and never says that it has more.
func TestAnOlderProxyStopsAtALargeRecord(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	c.createLargeTopic("files")
	old := c.dialLeader("proxy1")
	ctx := metadata.AppendToOutgoingContext(t.Context(), record.MetadataPrincipal, "proxy1")
	requireNamesUpgrade := func(err error) {
		t.Helper()
		require.Equal(t, apierr.ReasonInvalid, apierr.ReasonOf(err), "%v", err)
		require.ErrorContains(t, err, `offset 1 of topic "files"`)
		require.ErrorContains(t, err, "upgrade")
	}

	stream, err := nodev1.NewNodeClient(old.Conn()).FetchTopicStream(ctx, &nodev1.FetchRequest{Topic: "files", WithHoles: true, MaxBytes: 3 << 20})
	require.NoError(t, err)
	before, err := stream.Recv()
	require.NoError(t, err)
	require.Len(t, before.GetBatches(), 1, "the record before it arrives")
	_, err = stream.Recv()
	requireNamesUpgrade(err)

	queue := old.Topic("files").Queue("q")
	first, err := queue.Receive(ctx, client.ReceiveOptions{Max: 10})
	require.NoError(t, err)
	require.Len(t, first, 1)
	_, err = queue.Receive(ctx, client.ReceiveOptions{Worker: "w"})
	requireNamesUpgrade(err)
	_, err = queue.Job(ctx, 1)
	requireNamesUpgrade(err)

	got, err := c.log.Topic("files").Queue("q").Receive(t.Context(), client.ReceiveOptions{Worker: "w"})
	require.NoError(t, err)
	require.NoError(t, checkNoise(got[0].GetRecord(), largeSizes[1]))
	require.EqualValues(t, 1, got[0].GetAttempt(), "the refusal has cost no attempt")
}

// The headers of a dead letter take the largest record beyond every limit. Its job must end all the same.
func TestALargeJobCanDieAndBeRedriven(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	ctx := t.Context()
	for topic, size := range map[string]int{"plain": 1_048_509, "files": largestValue} {
		if topic == "files" {
			c.createTopic(topic, 1, allowsLargest)
		} else {
			c.createTopic(topic, 1)
		}
		require.NoError(t, produceBatch(dial(t, c.broker), topic, sizedBatch(size)))
		queue := c.log.Topic(topic).Queue("q")
		got, err := queue.Receive(ctx, client.ReceiveOptions{})
		require.NoError(t, err)
		results, err := queue.GiveUp(ctx, "the file is of no known type", got[0].GetReceipt())
		require.NoError(t, err)
		require.Equal(t, []logv1.AckResult{logv1.AckResult_ACK_RESULT_OK}, results)

		letter, err := c.log.Topic(topic+".dead").Read(ctx, 0)
		require.NoError(t, err)
		require.NoError(t, checkNoise(letter, size))

		redriven, err := queue.RedriveDead(ctx, client.RedriveOptions{})
		require.NoError(t, err)
		require.EqualValues(t, 1, redriven.Total())
		got, err = queue.Receive(ctx, client.ReceiveOptions{Wait: testTimeout})
		require.NoError(t, err)
		require.NoError(t, checkNoise(got[0].GetRecord(), size))
	}
}
