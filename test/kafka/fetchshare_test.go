package kafka_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// backlog describes a topic whose partitions have equal records.
type backlog struct {
	partitions, records, recordBytes, batchRecords int
}

func (l backlog) String() string {
	return fmt.Sprintf("partitions=%d,record=%d,batch=%d", l.partitions, l.recordBytes, l.batchRecords*l.recordBytes)
}

// write creates the topic, and returns a request with the usual limit of 1 MiB for each partition.
func (l backlog) write(c *cluster, topic string) *kmsg.FetchRequest {
	c.createTopic(topic, int32(l.partitions))
	batch := slices.Repeat([]*logv1.Record{{Value: make([]byte, l.recordBytes)}}, l.batchRecords)
	var parts []*logv1.TopicRecords
	for range l.records / l.batchRecords {
		for i := range l.partitions {
			parts = append(parts, c.log.Topic(record.PartitionName(topic, i)).Part(batch...))
		}
	}
	for some := range slices.Chunk(parts, max(1, min(50, 900_000/(l.batchRecords*l.recordBytes)))) {
		_, err := c.log.ProduceBatch(c.t.Context(), "", some...)
		require.NoError(c.t, err)
	}
	all := make([]int32, l.partitions)
	for i := range all {
		all[i] = int32(i)
	}
	req := fetchRequest(topic, 0, all...)
	for i := range all {
		req.Topics[0].Partitions[i].PartitionMaxBytes = 1 << 20
	}
	return req
}

// fetchOn fetches once, and moves the request past the records. It returns the offsets, and how many records came.
func fetchOn(conn *rawConn, req *kmsg.FetchRequest) (offsets []int, total int) {
	for i, count := range fetchCounts(conn, req) {
		p := &req.Topics[0].Partitions[i]
		p.FetchOffset += int64(count)
		offsets = append(offsets, int(p.FetchOffset))
		total += count
	}
	return offsets, total
}

func TestAFetchIsSharedAmongPartitions(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	c := start(t, oneNode)
	for name, l := range map[string]backlog{"small": {8, 1000, 2000, 8}, "large": {8, 1000, 2000, 500}} {
		offsets, total := fetchOn(dial(t, c.broker), l.write(c, name))
		require.Greater(t, 2*slices.Min(offsets), slices.Max(offsets), "%s batches: %v", name, offsets)
		require.Greater(t, total*l.recordBytes, 5<<20/2, "the response is nearly full")
	}

	req := backlog{40, 1, 100, 1}.write(c, "skewed")
	fetchFill(c, "skewed:0", 4000, 1000)
	req.Topics[0].Partitions[0].PartitionMaxBytes = 8 << 20
	offsets, _ := fetchOn(dial(t, c.broker), req)
	require.Greater(t, offsets[0], 2400, "a busy partition gets what the others leave")
	require.Equal(t, slices.Repeat([]int{1}, 39), offsets[1:])
}

// The client never changes its order, and the proxy reads ahead for it.
func TestPartitionsTakeTurnsIfAResponseCannotServeAll(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	c := start(t, oneNode)
	for i, test := range []struct {
		backlog
		maxLead int // in records
	}{
		{backlog{8, 6, 900_000, 1}, 1},
		{backlog{20, 10, 200_000, 1}, 2},
		{backlog{26, 1000, 1000, 1000}, 600},
		// A turn has up to 8 records. On a busy machine a read ahead expires, and the request's own order can then give a
		// partition a second turn. Still, none may reach its end before every other has begun.
		{backlog{record.MaxPartitions, 16, 10_000, 2}, 15},
	} {
		conn := dial(t, c.broker)
		req := test.write(c, fmt.Sprint("t", i))
		for left := test.partitions * test.records; left > 0; {
			offsets, total := fetchOn(conn, req)
			require.LessOrEqual(t, slices.Max(offsets)-slices.Min(offsets), test.maxLead, "%v: %v", test.backlog, offsets)
			left -= total
		}
	}
}

// BenchmarkFetchOfPartitions reads 200 MB with franz-go's defaults.
func BenchmarkFetchOfPartitions(b *testing.B) {
	for _, l := range []backlog{
		{8, 25_000, 1000, 10}, {8, 25_000, 1000, 1000}, {8, 25, 1_000_000, 1}, {100, 2000, 1000, 1000}, {1000, 200, 1000, 10},
	} {
		b.Run(l.String(), func(b *testing.B) {
			c := start(b, oneNode)
			l.write(c, "orders")
			b.SetBytes(int64(l.partitions * l.records * l.recordBytes))
			defer testutil.ReportCPU(b)()
			for b.Loop() {
				consumer := newClient(b, c.broker, kgo.ConsumeTopics("orders"))
				for read := 0; read < l.partitions*l.records; {
					fetches := consumer.PollFetches(b.Context())
					require.NoError(b, fetches.Err())
					read += fetches.NumRecords()
				}
				consumer.Close()
			}
		})
	}
}
