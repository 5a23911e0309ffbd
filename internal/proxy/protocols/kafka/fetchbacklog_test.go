package kafka

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/proxy/calls/consume"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/calls/session"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// usualFetchWait is the default of fetch.max.wait.ms.
const usualFetchWait = 500 * time.Millisecond

// backlogRig is the Fetch handler of a consumer of one topic. Each partition with unread records gets one in a response.
type backlogRig struct {
	*request
	t             *testing.T
	ctx           context.Context
	offsets, ends []int64 // by partition
}

func newBacklogRig(t *testing.T, ends ...int64) *backlogRig {
	g := &backlogRig{t: t, offsets: make([]int64, len(ends)), ends: ends}
	g.request = topicsRequest(t, kafkaerr.Read, g.serveNode)
	g.Reads = consume.New(g.Relay, session.New(session.Config{}, func() string { return "c" }), consume.Config{})
	g.ctx = peer.NewContext(t.Context(), &peer.Peer{Addr: new(net.TCPAddr)})
	return g
}

func (g *backlogRig) serveNode(in, out any) error {
	req := in.(*nodev1.FetchPartitionsRequest)
	resp := new(nodev1.FetchPartitionsResponse)
	var records []byte
	for _, p := range req.GetPartitions() {
		result := &nodev1.FetchPartitionsResponse_Partition{Next: uint64(g.ends[p.GetPartition()])}
		if uint64(p.GetOffset()) < result.GetNext() {
			records = append(records, 'r')
			result.Size = 1
			result.AfterRecords = uint64(p.GetOffset() + 1)
			resp.IsReady = true
			resp.HasMore = resp.GetHasMore() || result.GetAfterRecords() < result.GetNext()
		}
		resp.Partitions = append(resp.Partitions, result)
	}
	if !resp.GetIsReady() {
		time.Sleep(time.Duration(req.GetWaitMs()) * time.Millisecond)
	}
	message, err := proto.MarshalOptions{}.MarshalAppend(protowire.AppendBytes([]byte{0x0a}, records), resp)
	if err != nil {
		return err
	}
	return relay.Codec().Unmarshal(mem.BufferSlice{mem.SliceBuffer(message)}, out)
}

// waitOf fetches some partitions, and returns how long that has taken.
func (g *backlogRig) waitOf(partitions ...int32) time.Duration {
	g.t.Helper()
	topic := kmsg.FetchRequestTopic{Topic: "orders"}
	for _, p := range partitions {
		topic.Partitions = append(topic.Partitions, kmsg.FetchRequestTopicPartition{Partition: p, FetchOffset: g.offsets[p], PartitionMaxBytes: 1 << 20})
	}
	began := time.Now()
	got, err := g.fetch(g.ctx, &kmsg.FetchRequest{
		MaxWaitMillis: int32(usualFetchWait.Milliseconds()), MinBytes: 1, MaxBytes: 1 << 20, Topics: []kmsg.FetchRequestTopic{topic},
	})
	require.NoError(g.t, err)
	resp := kmsg.FetchResponse{Version: g.version}
	require.NoError(g.t, resp.ReadFrom(got.AppendTo(nil)))
	for _, p := range resp.Topics[0].Partitions {
		require.Zero(g.t, p.ErrorCode)
		g.offsets[p.Partition] += int64(len(p.RecordBatches))
	}
	return time.Since(began)
}

// The client leaves out the partition whose records it has in its buffer, as Java does.
func TestAnEmptyFetchDoesNotWaitBesideABacklog(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		g := newBacklogRig(t, 100, 0)
		require.Equal(t, usualFetchWait, g.waitOf(1), "the connection knows of no backlog yet")
		for range 99 {
			require.Zero(t, g.waitOf(0, 1))
			require.Zero(t, g.waitOf(1))
		}
		require.Zero(t, g.waitOf(0, 1))
		require.Equal(t, usualFetchWait, g.waitOf(1), "the client has all records")
		require.Equal(t, usualFetchWait, g.waitOf(0, 1))
	})
}

func TestABacklogOutlastsTheResponsesOfOtherPartitions(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		g := newBacklogRig(t, 100, 2, 0)
		g.waitOf(0, 1, 2)
		g.waitOf(1, 2)
		require.LessOrEqual(t, g.waitOf(1, 2), time.Millisecond)
	})
}

func TestAConsumerWithAPausedPartitionDoesNotSpin(t *testing.T) {
	for name, hasTrickle := range map[string]bool{"beside an idle one": false, "beside one that gets records": true} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				g := newBacklogRig(t, 100, 0)
				g.waitOf(0, 1)
				for early := 0; g.waitOf(1) < usualFetchWait; early++ {
					require.Less(t, early, 26)
					if hasTrickle {
						g.ends[1]++
						require.Zero(t, g.waitOf(1))
					}
				}
				for range 10 {
					require.Equal(t, usualFetchWait, g.waitOf(1))
				}

				g.waitOf(0, 1)
				require.Zero(t, g.waitOf(1), "the client has resumed the partition")
			})
		})
	}
}
