package kafka_test

import (
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

// BenchmarkFetchInBulk reads a topic with franz-go's defaults.
func BenchmarkFetchInBulk(b *testing.B) {
	for _, size := range []int{100, 1000} {
		b.Run(strconv.Itoa(size), func(b *testing.B) {
			const bytes = 100_000_000
			c := start(b, oneNode)
			fetchFill(c, "orders", bytes/size, size)
			b.SetBytes(bytes)
			defer testutil.ReportCPU(b)()
			for b.Loop() {
				consumer := newClient(b, c.broker, kgo.ConsumeTopics("orders"))
				for read := 0; read < bytes/size; {
					fetches := consumer.PollFetches(b.Context())
					require.NoError(b, fetches.Err())
					read += fetches.NumRecords()
				}
				consumer.Close()
			}
		})
	}
}

// fetchIdleConsumers fills 1,000 partitions, and returns a request at their ends for each of some consumers.
func fetchIdleConsumers(c *cluster, consumers int) map[*rawConn]*kmsg.FetchRequest {
	c.createTopic("idle", record.MaxPartitions)
	all := make([]int32, record.MaxPartitions)
	for i := range all {
		all[i] = int32(i)
		fetchFill(c, record.PartitionName("idle", i), 1, 10)
	}
	requests := make(map[*rawConn]*kmsg.FetchRequest)
	if consumers > 0 {
		for partitions := range slices.Chunk(all, len(all)/consumers) {
			requests[dial(c.t, c.broker)] = fetchRequest("idle", 1, partitions...)
		}
	}
	return requests
}

// BenchmarkFetchOfIdlePartitions takes 500 ms for each operation, so 10 ms of CPU are 2 % of a core. That includes the
// node, the proxy and the clients.
func BenchmarkFetchOfIdlePartitions(b *testing.B) {
	for _, consumers := range []int{1, 10, 100} {
		b.Run(fmt.Sprint("consumers=", consumers), func(b *testing.B) {
			requests := fetchIdleConsumers(start(b, oneNode), consumers)
			defer testutil.ReportCPU(b)()
			for b.Loop() {
				for conn, req := range requests {
					conn.send(fetchWithin(500, req))
				}
				for conn, req := range requests {
					require.Zero(b, receive[*kmsg.FetchResponse](conn, req).Topics[0].Partitions[0].ErrorCode)
				}
			}
		})
	}
}

// BenchmarkFetchBesideOtherWrites measures a write to a topic for which nobody waits. The consumers should add nothing.
func BenchmarkFetchBesideOtherWrites(b *testing.B) {
	for _, consumers := range []int{0, 10} {
		b.Run(fmt.Sprint("consumers=", consumers), func(b *testing.B) {
			c := start(b, oneNode)
			for conn, req := range fetchIdleConsumers(c, consumers) {
				conn.send(req)
			}
			defer testutil.ReportCPU(b)()
			for b.Loop() {
				fetchFill(c, "other", 1, 10)
			}
		})
	}
}
