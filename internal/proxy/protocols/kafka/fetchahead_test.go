package kafka

import (
	"bytes"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/proxy/calls/consume"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/calls/session"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

func (*topicsNode) Answered() {}

func (*topicsNode) Received() int64 { return 0 }

// aheadReadTime is how long the node of an aheadRig needs for records.
const aheadReadTime = 10 * time.Millisecond

// aheadRig is one connection's Fetch handler. Its node returns one offset of the first partition that it is asked for.
type aheadRig struct {
	*request
	t      *testing.T
	budget *membudget.Budget
	next   *kmsg.FetchRequest

	reads, changes, end atomic.Uint64
	refusal             atomic.Pointer[nodev1.KafkaError]
	isUneven            atomic.Bool   // reads take turns at being slow and fast, with the same average
	backlogReads        atomic.Uint64 // the number of the read that reaches the end; 0: none does
}

// withAheadRig runs test once a read ahead has its records, and checks that no memory stays reserved.
func withAheadRig(t *testing.T, test func(*testing.T, *aheadRig)) {
	testutil.Bubble(t, func(t *testing.T) {
		g := &aheadRig{t: t, budget: membudget.New(64<<20, nil)}
		g.end.Store(1000)
		g.request = topicsRequest(t, kafkaerr.Read, g.serveNode)
		g.Reads = consume.New(g.Relay, session.New(session.Config{}, func() string { return "c" }), consume.Config{})
		g.conn.server = g.Server
		g.conn.ctx = peer.NewContext(membudget.NewContext(t.Context(), g.budget.ForConn("")), &peer.Peer{Addr: new(net.TCPAddr)})
		g.next = &kmsg.FetchRequest{MinBytes: 1, MaxBytes: 1 << 20}
		for _, name := range []string{"a", "b", "c"} {
			g.next.Topics = append(g.next.Topics, kmsg.FetchRequestTopic{Topic: name, Partitions: []kmsg.FetchRequestTopicPartition{{PartitionMaxBytes: 1 << 20}}})
		}
		g.fetchNext()
		require.Zero(t, g.reserved(), "one response is no sign of a bulk reader")
		g.fetchNext()
		require.Positive(t, g.reserved())
		test(t, g)
		g.conn.ahead.drop()
		require.Zero(t, g.reserved())
	})
}

func (g *aheadRig) reserved() int {
	synctest.Wait()
	return g.budget.Usage(membudget.Streams).Reserved
}

func (g *aheadRig) label(topic fetchedTopic, offset int64) []byte {
	return fmt.Appendln(nil, topic, offset, g.changes.Load())
}

func (g *aheadRig) serveNode(in, out any) error {
	req := in.(*nodev1.FetchPartitionsRequest)
	resp := &nodev1.FetchPartitionsResponse{IsReady: true, HasMore: true, Changes: g.changes.Load()}
	for range req.GetPartitions() {
		resp.Partitions = append(resp.Partitions, &nodev1.FetchPartitionsResponse_Partition{Next: g.end.Load(), Error: g.refusal.Load()})
	}
	var records []byte
	if first := req.GetPartitions()[0]; req.GetCapacity() > 0 && g.refusal.Load() == nil {
		number := g.reads.Add(1)
		resp.HasMore = number != g.backlogReads.Load()
		records = make([]byte, aheadMinBytes)
		copy(records, g.label(fetchedTopicsOf(req)[first.GetTopic()], first.GetOffset()))
		resp.Partitions[0].Size = aheadMinBytes
		resp.Partitions[0].AfterRecords = uint64(first.GetOffset() + 1)
		if g.isUneven.Load() {
			time.Sleep(2 * aheadReadTime * time.Duration(number%2))
		} else {
			time.Sleep(aheadReadTime)
		}
	}
	message, err := proto.MarshalOptions{}.MarshalAppend(protowire.AppendBytes([]byte{0x0a}, records), resp)
	if err != nil {
		return err
	}
	return relay.Codec().Unmarshal(mem.BufferSlice{mem.SliceBuffer(message)}, out)
}

// fetchNext checks that the response is current, and moves on. It returns how long the client has waited.
func (g *aheadRig) fetchNext() time.Duration {
	g.t.Helper()
	began := time.Now()
	got, err := g.fetch(g.conn.ctx, g.next)
	require.NoError(g.t, err)
	waited := time.Since(began)
	g.release()
	resp := kmsg.FetchResponse{Version: g.version}
	require.NoError(g.t, resp.ReadFrom(got.AppendTo(nil)))
	for i, topic := range g.next.Topics {
		asked := &topic.Partitions[0]
		p := resp.Topics[i].Partitions[0]
		require.EqualValues(g.t, g.refusal.Load().GetCode(), p.ErrorCode)
		if p.ErrorCode == 0 {
			require.EqualValues(g.t, g.end.Load(), p.HighWatermark)
		}
		if len(p.RecordBatches) > 0 {
			wanted := fetchedTopic{topic.Topic, topicIDsOf("c").fromKafka(topic.TopicID)}
			require.Equal(g.t, string(g.label(wanted, asked.FetchOffset)), string(bytes.TrimRight(p.RecordBatches, "\x00")))
			asked.FetchOffset++
		}
	}
	time.Sleep(aheadReadTime) // the client decodes
	synctest.Wait()
	return waited
}

func TestABulkReaderDoesNotWaitForTheNode(t *testing.T) {
	withAheadRig(t, func(t *testing.T, g *aheadRig) {
		for range 9 {
			g.end.Add(1)
			slices.Reverse(g.next.Topics)
			require.Zero(t, g.fetchNext())
		}
		require.EqualValues(t, 2+9+2, g.reads.Load())
		for _, topic := range g.next.Topics {
			require.GreaterOrEqual(t, topic.Partitions[0].FetchOffset, int64(3), "the partitions take turns")
		}
	})
}

func TestAFastReadMakesUpForASlowOne(t *testing.T) {
	withAheadRig(t, func(t *testing.T, g *aheadRig) {
		g.isUneven.Store(true)
		for range 3 {
			g.fetchNext()
		}
		for range 8 {
			require.Zero(t, g.fetchNext())
		}
	})
}

func TestReadingAheadEndsWithTheBacklog(t *testing.T) {
	withAheadRig(t, func(t *testing.T, g *aheadRig) {
		g.backlogReads.Store(6)
		for range 4 {
			require.Zero(t, g.fetchNext())
		}
		require.EqualValues(t, 6, g.reads.Load())
		require.Zero(t, g.reserved())
		require.Zero(t, g.conn.ahead.skipsLeft, "no read was in vain")
	})
}

func TestALeisurelyReaderGetsOneResponseAhead(t *testing.T) {
	withAheadRig(t, func(t *testing.T, g *aheadRig) {
		one := g.reserved()
		for range 4 {
			time.Sleep(aheadLifetime * 3 / 4)
			require.Zero(t, g.fetchNext())
			require.Equal(t, one, g.reserved())
		}
	})
}

// KF11
func TestWhatWasReadAheadIsDropped(t *testing.T) {
	for name, change := range map[string]func(*aheadRig){
		"an erasure":          func(g *aheadRig) { g.changes.Add(1) },
		"a lost permission":   func(g *aheadRig) { g.refusal.Store(kafkaerr.Read.ToProto(kerr.TopicAuthorizationFailed)) },
		"a seek":              func(g *aheadRig) { g.next.Topics[1].Partitions[0].FetchOffset = 77 },
		"another topic":       func(g *aheadRig) { g.next.Topics[1].Topic = "d" },
		"another partition":   func(g *aheadRig) { g.next.Topics[1].Partitions[0].Partition = 1 },
		"fewer partitions":    func(g *aheadRig) { g.next.Topics = g.next.Topics[1:] },
		"a partition's limit": func(g *aheadRig) { g.next.Topics[1].Partitions[0].PartitionMaxBytes-- },
		"max_bytes":           func(g *aheadRig) { g.next.MaxBytes-- },
		"min_bytes":           func(g *aheadRig) { g.next.MinBytes++ },
		"another version":     func(g *aheadRig) { g.version = 10 },
	} {
		for depth := 1; depth <= 2; depth++ {
			t.Run(fmt.Sprintf("%s, %d ahead", name, depth), func(t *testing.T) {
				withAheadRig(t, func(t *testing.T, g *aheadRig) {
					if depth == 2 {
						g.fetchNext()
						time.Sleep(2 * aheadReadTime)
					}
					require.Len(t, g.conn.ahead.reads, depth)
					change(g)
					g.fetchNext()
					require.Zero(t, g.reserved())
					g.fetchNext()
				})
			})
		}
	}
}

// KF11
func TestReadingAheadTellsTopicsApartByTheirIDs(t *testing.T) {
	withAheadRig(t, func(t *testing.T, g *aheadRig) {
		g.conn.ahead.drop()
		g.conn.ahead = aheadState{}
		g.version = fetchByIDVersion
		for i := range g.next.Topics {
			g.next.Topics[i].Topic = ""
			g.next.Topics[i].TopicID = topicIDsOf("c").toKafka(uint64(10 + i))
		}
		g.fetchNext()
		require.Zero(t, g.fetchNext())
		g.next.Topics[1].TopicID = topicIDsOf("c").toKafka(20)
		require.GreaterOrEqual(t, g.fetchNext(), aheadReadTime, "it waits for a new read")
	})
}

func TestASlowReaderKeepsNoMemoryAndWastesFewReads(t *testing.T) {
	withAheadRig(t, func(t *testing.T, g *aheadRig) {
		for range aheadSkips {
			time.Sleep(aheadLifetime)
			require.Zero(t, g.reserved())
			require.Equal(t, aheadReadTime, g.fetchNext())
		}
		require.EqualValues(t, 2+1+aheadSkips, g.reads.Load())
		g.fetchNext()
		require.Zero(t, g.fetchNext(), "the client has become fast")
	})
}

func TestReadingAheadNeedsSpareMemory(t *testing.T) {
	withAheadRig(t, func(t *testing.T, g *aheadRig) {
		others := g.budget.For("others").Reserve(membudget.Streams)
		others.Set(5 << 20)
		defer others.Release()
		require.Zero(t, g.fetchNext())
		require.Equal(t, others.Size(), g.reserved())
	})
}
