package kafka_test

import (
	"bytes"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/kafkabatch"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

func TestKafkasConsumersGetLargeRecords(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	c.createLargeTopic("files")
	later := time.Now().Add(time.Hour).UnixMilli()
	c.createTopic("dated", 1, allowsLargest)
	require.NoError(t, produceBatch(dial(t, c.broker), "dated", kafkabatch.New(
		kmsg.Record{Value: noise(2 << 20), TimestampDelta64: later - 1}, kmsg.Record{Value: noise(4 << 20), TimestampDelta64: later})))
	// Its budget has space for only one of the largest records, so the consumers must take turns.
	tight := c.addProxy(func(p *config.Proxy) { p.Limits.Memory = 64 * config.MiB })

	check := func(t *testing.T) {
		var consumers errgroup.Group
		for _, maxBytes := range []int32{1, 1 << 20, 50 << 20} {
			consumer := newClient(t, tight.broker, kgo.ConsumeTopics("files"), kgo.FetchMaxBytes(maxBytes), kgo.FetchMaxPartitionBytes(maxBytes))
			ctx := testutil.Context(t, testTimeout)
			consumers.Go(func() error {
				for next := 0; next < len(largeSizes); {
					fetches := consumer.PollFetches(ctx)
					if err := fetches.Err(); err != nil {
						return fmt.Errorf("with a limit of %d, at offset %d: %w", maxBytes, next, err)
					}
					for _, r := range fetches.Records() {
						if r.Offset != int64(next) || !bytes.Equal(r.Value, noise(largeSizes[next])) {
							return fmt.Errorf("with a limit of %d, offset %d with %d bytes came in place of offset %d", maxBytes, r.Offset, len(r.Value), next)
						}
						next++
					}
				}
				return nil
			})
		}
		require.NoError(t, consumers.Wait())
		for _, at := range []int64{later, -3} {
			require.Equal(t, [3]int64{0, 1, later}, fetchOffsetAt(dial(t, tight.broker), 7, "dated", at))
		}
	}
	t.Run("as written", check)
	c.packLog()
	t.Run("from packs", check)
}

// packLog moves all records into packs, which the purge after any erasure does.
func (c *cluster) packLog() {
	c.t.Helper()
	ctx := testutil.Context(c.t, testTimeout)
	topic := c.log.Topic("erased")
	offset, err := topic.Produce(ctx, &logv1.Record{Value: []byte("x")})
	require.NoError(c.t, err)
	erasure, err := topic.Erase(ctx, offset)
	require.NoError(c.t, err)
	require.NoError(c.t, c.log.WaitErased(ctx, erasure.ID))
	testutil.Eventually(c.t, testTimeout, func() error { // the node renews this gauge only once a second
		if left := testutil.Scrape(ctx, c.t, c.Nodes()[0].Agent().AdminAddr())["logd_packs_unpacked_bytes"]; left > 0 {
			return fmt.Errorf("%.0f bytes are not packed", left)
		}
		return nil
	})
}

// The client changes neither its order nor its offsets, so each partition always has a record to offer.
func TestLargeAndSmallRecordsTakeTurns(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	c.createTopic("mixed", 4, allowsLargest)
	conn := dial(t, c.broker)
	small := sizedBatch(300_000)
	conn.send(kafkabatch.Request("mixed", small, sizedBatch(4<<20), small, sizedBatch(2<<20)))
	for _, p := range receive[*kmsg.ProduceResponse](conn, kafkabatch.Request("")).Topics[0].Partitions {
		require.Zero(t, p.ErrorCode)
	}
	for _, limits := range [][2]int32{{1, 1}, {1 << 20, 1 << 20}, {1 << 20, 50 << 20}, {50 << 20, 1 << 20}, {50 << 20, 50 << 20}} {
		for _, order := range [][]int32{{0, 1, 2, 3}, {1, 3, 0, 2}} {
			req := fetchRequest("mixed", 0, order...)
			req.MaxBytes = limits[0]
			for i := range order {
				req.Topics[0].Partitions[i].PartitionMaxBytes = limits[1]
			}
			conn := dial(t, c.broker)
			served := make([]int, len(order))
			for range order {
				total := 0
				for i, count := range fetchCounts(conn, req) {
					served[i] += count
					total += count
				}
				require.Positive(t, total)
			}
			require.NotContains(t, served, 0, "limits %v, order %v", limits, order)
		}
	}
}

func TestALargeRecordWaitsForTheMemoryOfItsProxy(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	c.createTopic("files", 1, allowsLargest)
	require.NoError(t, produceBatch(dial(t, c.broker), "files", sizedBatch(largestValue)))
	fetchFill(c, "notes", 1, 10)
	s := c.addProxy(func(p *config.Proxy) { p.Limits.Memory = 64 * config.MiB })
	streams := func(metric string) float64 { return testutil.Sum(t, s.registry, metric, "use", "streams") }

	// These clients do not read, so each response keeps its memory until the proxy closes the connection for the others.
	for range 4 {
		frozen := dial(t, s.broker)
		require.NoError(t, frozen.Conn.(*net.TCPConn).SetReadBuffer(4096))
		frozen.send(fetchRequest("files", 0, 0))
	}
	require.Eventually(t, func() bool { return streams("logproxy_memory_waiting_calls") > 0 }, testTimeout, time.Millisecond)
	require.LessOrEqual(t, streams("logproxy_memory_reserved_bytes"), float64(32<<20))
	conn := dial(t, s.broker)
	require.Equal(t, []int{1}, fetchCounts(conn, fetchRequest("notes", 0, 0)))
	require.Equal(t, []int{1}, fetchCounts(conn, fetchRequest("files", 0, 0)))
}
