package kafka

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc/peer"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/base/limits/throttle"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/proxy/calls/produce"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/calls/session"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/kafkabatch"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// produceRig is one connection's Produce handler in front of a fake cluster, which node a leads.
type produceRig struct {
	*forwardtest.Cluster
	t      *testing.T
	ctx    context.Context
	server *Server
	conn   *conn
	budget *membudget.Budget
}

// withProduceRig runs test in virtual time, and checks that it leaves no memory reserved.
func withProduceRig(t *testing.T, test func(*testing.T, *produceRig)) {
	testutil.Bubble(t, func(t *testing.T) {
		g := &produceRig{Cluster: forwardtest.NewCluster(t, "a", "b"), t: t, budget: membudget.New(64<<20, nil)}
		g.Lead("a")
		rates, err := throttle.New(throttle.Config{})
		require.NoError(t, err)
		r, err := relay.New(relay.Config{Tables: &g.Holder, Rates: rates})
		require.NoError(t, err)
		sessions := session.New(session.Config{}, func() string { return forwardtest.ClusterID })
		g.server = &Server{Config: Config{
			Relay: r, Sessions: sessions, Produces: produce.New(r, sessions, produce.Config{HoldRecords: 1}),
			Logger: hclog.NewNullLogger(), MaxBatchBytes: 1e6,
		}}
		g.reconnect()
		defer func() {
			require.NoError(t, r.Close())
			for _, use := range []membudget.Use{membudget.Windows, membudget.Requests, membudget.Expansion} {
				require.Zero(t, g.budget.Usage(use).Reserved, "use %d", use)
			}
		}()
		test(t, g)
	})
}

func (g *produceRig) reconnect() {
	g.conn = new(conn)
	g.ctx = peer.NewContext(membudget.NewContext(g.t.Context(), g.budget.ForConn("")), &peer.Peer{Addr: new(net.TCPAddr)})
}

func (g *produceRig) startBytes(version int16, body []byte) (finish, error) {
	r := &request{Server: g.server, conn: g.conn, api: &servedAPIs()[kmsg.Produce], version: version, principal: "p"}
	r.body = io.LimitedReader{R: bytes.NewReader(body), N: int64(len(body))}
	return r.produce(g.ctx)
}

// start returns a function that waits for the results of the request's first topic.
func (g *produceRig) start(req *kmsg.ProduceRequest) func() []kmsg.ProduceResponseTopicPartition {
	finish, err := g.startBytes(req.Version, req.AppendTo(nil))
	require.NoError(g.t, err)
	return func() []kmsg.ProduceResponseTopicPartition {
		resp, err := finish()
		require.NoError(g.t, err)
		return resp.(*kmsg.ProduceResponse).Topics[0].Partitions
	}
}

func (g *produceRig) send(b kafkabatch.Batch) error {
	return kerr.ErrorForCode(g.start(kafkabatch.Request("t", b))()[0].ErrorCode)
}

// KF1, KF2: the proxy's own sequences protect a producer that has none.
func TestProducesSurviveLostAndRefusedBatchesOnceAndInOrder(t *testing.T) {
	withProduceRig(t, func(t *testing.T, g *produceRig) {
		rng := rand.New(rand.NewPCG(1, 1))
		node := g.Nodes["a"]
		sometimes := func(fault error) func(*nodev1.AppendRequest) error {
			return func(*nodev1.AppendRequest) (err error) {
				node.Set(func() {
					if rng.IntN(6) == 0 {
						err = fault
					}
				})
				return err
			}
		}
		node.OnAppend = sometimes(apierr.Overloaded{})
		node.OnAcked = sometimes(forwardtest.ErrCut)
		var want []string
		var results []func() []kmsg.ProduceResponseTopicPartition
		for i := range 60 {
			value := fmt.Sprint(i, strings.Repeat(".", []int{0, 5000, 300_000}[i%3]))
			want = append(want, "a"+value, "b"+value)
			results = append(results, g.start(kafkabatch.Request("t", kafkabatch.Of(want[2*i:]...))))
		}
		g.Lead("b")
		for i, result := range results {
			require.EqualValues(t, 2*i, result()[0].BaseOffset)
		}
		require.True(t, slices.Equal(want, g.TopicValues("t:0")))
		require.Positive(t, g.server.Produces.Counts().Resent)
		s, _, err := g.server.Sessions.Of(g.ctx, "p")
		require.NoError(t, err)
		require.EqualValues(t, len(want), s.Position())
	})
}

func TestProducesOfManyConnectionsShareAnEntryAndNeedNoReader(t *testing.T) {
	withProduceRig(t, func(t *testing.T, g *produceRig) {
		g.Lead("")
		for range 50 {
			g.reconnect()
			g.start(kafkabatch.Request("t", kafkabatch.Of("v")))
		}
		g.Lead("a")
		synctest.Wait()
		require.Equal(t, []int{50}, g.Batches)
		require.Zero(t, g.budget.Usage(membudget.Expansion))
	})
}

func TestAProduceErrorSaysWhetherTheBatchMayBeAppended(t *testing.T) {
	withProduceRig(t, func(t *testing.T, g *produceRig) {
		g.Nodes["a"].OnAppend = func(*nodev1.AppendRequest) error {
			g.Lead("")
			return forwardtest.ErrCut
		}
		require.ErrorIs(t, g.send(kafkabatch.Of("sent")), kerr.RequestTimedOut)
		require.Positive(t, g.budget.Usage(membudget.Expansion).Reserved, "the frozen batch still has its records")
		require.ErrorIs(t, g.send(kafkabatch.Of("held")), kerr.NotEnoughReplicas)

		g.Lead("b")
		require.NoError(t, g.send(kafkabatch.Of("next")))
		require.Equal(t, []string{"next"}, g.TopicValues("t:0"))

		g.Lead("")
		synctest.Wait()
		g.server.Relay.EndStreams()
		require.ErrorIs(t, g.send(kafkabatch.Of("last")), kerr.RequestTimedOut)
	})
}

func TestAProducerAboveItsRateIsDelayed(t *testing.T) {
	withProduceRig(t, func(t *testing.T, g *produceRig) {
		g.server.Relay.Rates.Set(throttle.Rates{Produce: 1 << 20})
		half := kafkabatch.Zeros(1, 1<<19).Compressed(kafkabatch.Snappy)
		start := time.Now()
		for range 13 {
			require.NoError(t, g.send(half))
		}
		require.InDelta(t, 2, time.Since(start).Seconds(), 0.01, "6 MiB precede the last batch, and 4 MiB are the burst")
	})
}

func TestThePartitionsOfAProduceShareItsTimeout(t *testing.T) {
	withProduceRig(t, func(t *testing.T, g *produceRig) {
		g.server.Relay.Rates.Set(throttle.Rates{Produce: 1 << 20})
		req := kafkabatch.Request("t", slices.Repeat([]kafkabatch.Batch{kafkabatch.Zeros(1, 1<<19)}, 16)...)
		req.TimeoutMillis = 2000
		requireRefusedInTime := func() {
			start := time.Now()
			require.Equal(t, kerr.NotEnoughReplicas.Code, g.start(req)()[15].ErrorCode)
			require.Less(t, time.Since(start), 2*time.Second)
			require.Empty(t, g.TopicValues("t:15"))
		}
		others := g.budget.For("others").Reserve(membudget.Expansion)
		others.Set(16 << 20)
		requireRefusedInTime()
		others.Release()
		requireRefusedInTime()

		req.Acks = 0
		finish, err := g.startBytes(req.Version, req.AppendTo(nil))
		require.NoError(t, err)
		_, err = finish()
		require.NoError(t, err)
		require.Len(t, g.TopicValues("t:15"), 1)
	})
}

// KF9
func TestUnreadWideProducesLeaveWindowsForOthers(t *testing.T) {
	withProduceRig(t, func(t *testing.T, g *produceRig) {
		s, _ := pipeServer(t, route.Spec{})
		s.apis = servedAPIs()
		s.Produces = g.server.Produces
		client, ended := connectPipe(s)
		req := kafkabatch.Request("t")
		req.Topics[0].Partitions = make([]kmsg.ProduceRequestTopicPartition, 5000)
		go func() { _, _ = client.Write(bytes.Repeat(framed(req), 10)) }() // it fails when the server closes
		require.True(t, wait.SleepUnless(time.Minute, ended))
		require.Less(t, s.Memory.Usage(membudget.Windows).Reserved, 2*maxListBytes)

		client, other := connectPipe(s)
		_, err := client.Write(framed(req)[:25_000])
		require.NoError(t, err)
		half := s.Memory.For("").Reserve(membudget.Windows)
		half.Set(8 << 20)
		require.False(t, wait.SleepUnless(2*stallTimeout, other))
		half.Release()
		require.Zero(t, s.Memory.Usage(membudget.Windows).Reserved)
	})
}

// KF8, KF9
func TestAProduceWaitsForMemoryOnlyOnce(t *testing.T) {
	withProduceRig(t, func(t *testing.T, g *produceRig) {
		others := g.budget.For("others").Reserve(membudget.Requests)
		others.Set(16 << 20)
		defer others.Release()
		large := kafkabatch.Zeros(1, 500_000)
		start := time.Now()
		var codes []int16
		for _, result := range g.start(kafkabatch.Request("t", kafkabatch.Zeros(1, 16_000), large, large, large))() {
			codes = append(codes, result.ErrorCode)
		}
		require.Equal(t, []int16{0, 19, 19, 19}, codes)
		require.Equal(t, membudget.MaxWait, time.Since(start))
	})
}

func produceSample(version int16) []byte {
	req := kafkabatch.Request("t", kafkabatch.Of("a").From(1, 0, 0), kafkabatch.Of("b"))
	req.Version = version
	req.Topics = append(req.Topics, kmsg.ProduceRequestTopic{Topic: "u", Partitions: make([]kmsg.ProduceRequestTopicPartition, 2)})
	req.Topics[0].UnknownTags.Set(7, []byte("topic"))
	req.Topics[0].Partitions[0].UnknownTags.Set(8, []byte("partition"))
	return req.AppendTo(nil)
}

// checkFrame returns whether body is a request. If so, the response must have the partitions that kmsg finds in it (KF8).
func (g *produceRig) checkFrame(version int16, body []byte) bool {
	finish, errStart := g.startBytes(version, body)
	resp, err := finish()
	if errStart != nil {
		require.Error(g.t, err)
		return false
	}
	req := kmsg.ProduceRequest{Version: version}
	if req.ReadFrom(body) != nil || req.Acks == 0 {
		return true
	}
	topics := resp.(*kmsg.ProduceResponse).Topics
	require.Len(g.t, topics, len(req.Topics))
	for i, topic := range topics {
		require.Equal(g.t, req.Topics[i].Topic, topic.Topic)
		require.Len(g.t, topic.Partitions, len(req.Topics[i].Partitions))
		for j, p := range topic.Partitions {
			require.Equal(g.t, req.Topics[i].Partitions[j].Partition, p.Partition)
			require.Equal(g.t, p.ErrorCode != 0, p.BaseOffset == -1)
		}
	}
	return true
}

func TestProduceFramesThatAreCutOrChanged(t *testing.T) {
	withProduceRig(t, func(t *testing.T, g *produceRig) {
		rng := rand.New(rand.NewPCG(5, 6))
		for _, version := range []int16{0, 3, 9} {
			body := produceSample(version)
			require.True(t, g.checkFrame(version, body))
			for i := range body {
				require.False(t, g.checkFrame(version, body[:i]))
				changed := slices.Clone(body)
				changed[i] = byte(rng.Int())
				g.checkFrame(version, changed)
			}
		}
	})
}

func FuzzProduceFrame(f *testing.F) {
	for _, version := range []uint8{0, 3, 9} {
		f.Add(version, produceSample(int16(version)))
	}
	f.Fuzz(func(t *testing.T, version uint8, body []byte) {
		withProduceRig(t, func(_ *testing.T, g *produceRig) { g.checkFrame(int16(version%10), body) })
	})
}

// KF3
func TestProducePredecessors(t *testing.T) {
	var s produceState
	begin := func(partition string, epoch int16, sequence int32, want bool) produceTicket {
		t.Helper()
		b := record.KafkaBatch{ProducerID: 1, Epoch: epoch, Sequence: sequence}
		ticket := s.begin(partition, &b, 10)
		require.Equal(t, want, b.HasPredecessor)
		return ticket
	}
	begin("t:0", 0, math.MaxInt32-9, false)
	begin("t:0", 0, 0, true) // the sequence has wrapped
	s.succeed(begin("t:1", 0, 10, false))
	s.succeed(begin("t:0", 1, 10, false))
	s.succeed(begin("t:0", 0, math.MaxInt32-9, false))
	begin("t:0", 0, 10, true)
	s.succeed(begin("t:0", 0, 0, false))
	s.succeed(begin("t:0", 0, 10, false))
	require.Empty(t, s.open)

	var tickets []produceTicket
	for i := range 2 * produceMaxTracked {
		tickets = append(tickets, begin(fmt.Sprint(i), 0, 0, false), begin(fmt.Sprint(i), 0, 10, true))
	}
	require.Len(t, s.open, produceMaxTracked)
	for _, ticket := range tickets {
		s.succeed(ticket)
	}
	require.Empty(t, s.open)
	begin("t:0", 0, 20, false)
}
