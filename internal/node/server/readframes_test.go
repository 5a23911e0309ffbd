package server_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/compressed"
	"github.com/logd-io/logd/internal/base/rpc/burst"
	"github.com/logd-io/logd/internal/node/server"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// startCompressed has the compressed topic orders.
func startCompressed(t *testing.T, partitions uint32, tweak ...func(*server.Config)) *topicRig {
	r := startTopics(t, onlyOrders, tweak...)
	create := &logv1.CreateTopicRequest{Topic: "orders", Partitions: partitions, Compression: logv1.Compression_COMPRESSION_ZSTD}
	call(r.root.CreateTopic(r.ctx, create)).ok(t)
	return r
}

// fillFrame appends two values that become one frame, and decode to about size bytes.
func (r *topicRig) fillFrame(topic string, size int) {
	value := strings.Repeat("x", size/2)
	call(r.root.ProduceBatch(r.ctx, batchOf([]string{topic, value, value}))).ok(r.t)
}

// showFrame checks a frame, and returns its offsets as "[2-4]".
func showFrame(t testing.TB, f *logv1.CompressedRecords) string {
	records := make([]byte, f.Size)
	require.NoError(t, compressed.Decode(records, f.Data))
	require.NoError(t, record.CheckBatch(records, f.Count))
	require.Zero(t, f.Skip)
	require.Len(t, f.AppendTimes, len(f.TimeCounts))
	var timed uint32
	for _, count := range f.TimeCounts {
		timed += count
	}
	require.Equal(t, f.Count, timed)
	return fmt.Sprintf("[%d-%d]", f.FirstOffset, f.FirstOffset+uint64(f.Count))
}

// responsesOf reads so many records of a stream with batches. It returns their offsets, with a comma after each response.
func (r *topicRig) responsesOf(req *logv1.TopicConsumeRequest, count int) (shown string, all []*logv1.ConsumeResponse) {
	req.Topic = "orders"
	req.WithBatches = true
	stream := call(r.alice.ConsumeStream(r.ctx, req)).ok(r.t)
	var responses []string
	for count > 0 {
		resp := call(stream.Recv()).ok(r.t)
		var parts []string
		for _, rec := range resp.Records {
			parts = append(parts, fmt.Sprint(rec.Offset))
			count--
		}
		for _, f := range resp.Compressed {
			parts = append(parts, showFrame(r.t, f))
			count -= int(f.Count)
		}
		if len(parts) > 0 && resp.GetPartition() > 0 {
			parts = slices.Insert(parts, 0, fmt.Sprint(resp.GetPartition(), ":"))
		}
		if len(parts) > 0 {
			responses = append(responses, strings.Join(parts, " "))
			all = append(all, resp)
		}
	}
	return strings.Join(responses, ", "), all
}

func TestOnlyAStreamThatAsksGetsFrames(t *testing.T) {
	r := startCompressed(t, 1)
	r.fillFrame("orders", 10<<10)
	r.fill("orders", "small")
	r.fillFrame("orders", 10<<10)
	r.fillFrame("orders", 10<<10)
	read := func(req *logv1.TopicConsumeRequest) string {
		shown, _ := r.responsesOf(req, 7-int(req.Offset))
		return shown
	}
	sent := func() float64 { return testutil.Sum(t, r.reg, "logd_reads_compressed_bytes_total") }
	require.NotContains(t, read(&logv1.TopicConsumeRequest{}), "[")
	require.NotContains(t, read(&logv1.TopicConsumeRequest{Cursor: "c", WithCompressed: true}), "[")
	require.Zero(t, sent())
	require.Equal(t, "[0-2], 2, [3-5] [5-7]", read(&logv1.TopicConsumeRequest{WithCompressed: true}))
	require.InDelta(t, 30<<10, sent(), 200)
	require.Equal(t, "1 2, [3-5] [5-7]", read(&logv1.TopicConsumeRequest{WithCompressed: true, Offset: 1}))
	require.Equal(t, "[0-2], 2, [3-5] [5-7]", read(&logv1.TopicConsumeRequest{WithCompressed: true, AllPartitions: new(logv1.TopicRange)}))

	_, frames := r.responsesOf(&logv1.TopicConsumeRequest{WithCompressed: true}, 2)
	first := call(r.root.Consume(r.ctx, &logv1.TopicConsumeRequest{Topic: "orders", WithTimes: true})).ok(t).Record
	require.Equal(t, []int64{first.AppendTime}, frames[0].Compressed[0].AppendTimes)
}

func TestAFrameOfAllPartitionsHasItsPartitionAndItsBookmark(t *testing.T) {
	r := startCompressed(t, 2)
	for _, partition := range []string{"orders:0", "orders:1", "orders:1", "orders:0"} {
		r.fillFrame(partition, 10<<10)
	}
	shown, all := r.responsesOf(&logv1.TopicConsumeRequest{WithCompressed: true, AllPartitions: new(logv1.TopicRange)}, 8)
	require.Equal(t, "[0-2], 1: [0-2] [2-4], [2-4]", shown)
	shown, _ = r.responsesOf(&logv1.TopicConsumeRequest{WithCompressed: true, AllPartitions: &logv1.TopicRange{Bookmark: all[1].Bookmark}}, 2)
	require.Equal(t, "[2-4]", shown)
}

func TestAResponseWithFramesIsBoundedAsStoredAndAsDecoded(t *testing.T) {
	r := startCompressed(t, 1)
	for range 3 {
		r.fillFrame("orders", 400<<10)
	}
	// This frame shrinks only to half. A client that has yet to show its speed gets it in small responses.
	random := rand.NewChaCha8([32]byte{})
	noise := make([]byte, 500)
	part := []string{"orders"}
	for range 100 {
		call(random.Read(noise)).ok(t)
		part = append(part, fmt.Sprintf("%x", noise))
	}
	call(r.root.ProduceBatch(r.ctx, batchOf(part))).ok(t)
	for _, whole := range []*logv1.TopicRange{nil, {}} {
		shown, all := r.responsesOf(&logv1.TopicConsumeRequest{WithCompressed: true, WithLargeBatches: true, AllPartitions: whole}, 106)
		require.True(t, strings.HasPrefix(shown, "[0-2] [2-4], [4-6], 6 7 "), shown)
		for _, resp := range all {
			require.LessOrEqual(t, proto.Size(resp), burst.MaxJoinedBytes)
		}
	}
}

func TestARateLimitCountsFramesAsDecoded(t *testing.T) {
	r := startCompressed(t, 1, func(c *server.Config) { c.Rates.Consume = 1 << 10 })
	for range 5 { // a burst may have 4 MiB
		r.fillFrame("orders", 900<<10)
	}
	shown, _ := r.responsesOf(&logv1.TopicConsumeRequest{WithCompressed: true}, 10)
	require.Equal(t, "[0-2], [2-4], [4-6], [6-8], [8-10]", shown)
	err := call(r.alice.Consume(r.ctx, &logv1.TopicConsumeRequest{Topic: "orders"})).err
	require.Equal(t, apierr.ReasonOverloaded, apierr.ReasonOf(err), "%v", err)
}

func TestAProxyGetsFramesWithTheirPositionsAndTimes(t *testing.T) {
	r := startTopics(t, onlyOrders)
	value := strings.Repeat("x", 10<<10)
	r.fill("other", "a")
	r.fill("orders", value)
	r.fill("other", "b")
	r.fill("orders", value)
	purge := call(r.real.Erase(r.ctx, "", manifest.Erase{})).ok(t)
	require.Eventually(t, func() bool { return r.real.Topics().View().Purged >= purge }, testTimeout, 5*time.Millisecond)
	fetch := func(withCompressed bool) *nodev1.FetchResponse {
		req := &nodev1.FetchRequest{Topic: "orders", WithHoles: true, WithCompressed: withCompressed}
		return call(call(r.proxy().FetchTopicStream(r.ctx, req)).ok(t).Recv()).ok(t)
	}
	plain, withFrames := fetch(false), fetch(true)
	require.Len(t, plain.Batches, 2)
	require.Len(t, withFrames.Batches, 1)
	require.Equal(t, []uint64{plain.Visible, plain.TopicId}, []uint64{withFrames.Visible, withFrames.TopicId})

	b := withFrames.Batches[0]
	require.Equal(t, []uint64{0, 2, 1, 4}, []uint64{b.FirstOffset, uint64(b.Count), b.GetPosition(), b.EndPosition})
	require.Equal(t, plain.Batches[1].Timestamp, b.Timestamp)
	require.Empty(t, b.Records)
	frame := new(logv1.CompressedRecords)
	require.NoError(t, proto.Unmarshal(b.Compressed, frame))
	require.Equal(t, "[0-2]", showFrame(t, frame))
	require.Equal(t, slices.Compact([]int64{plain.Batches[0].Timestamp, plain.Batches[1].Timestamp}), frame.AppendTimes)
	records := make([]byte, frame.Size)
	require.NoError(t, compressed.Decode(records, frame.Data))
	require.Equal(t, slices.Concat(plain.Batches[0].Records, plain.Batches[1].Records), records)
}
