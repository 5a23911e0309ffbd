package consume_test

import (
	"context"
	"fmt"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/proxy/protocols/forward"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

type records = grpc.ServerStreamingClient[logv1.ConsumeResponse]

// topicFixture is a cluster of the leader "a" and the follower "b" behind a proxy, in virtual time.
type topicFixture struct {
	*forwardtest.Cluster
	t    *testing.T
	p    *forwardtest.Proxy
	a, b *forwardtest.Node
	ctx  context.Context
}

func withTopics(t *testing.T, edit func(*forward.Config), test func(*testing.T, *topicFixture)) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a", "b")
		c.FillTopic("other", 100) // positions differ from offsets
		c.Lead("a")
		test(t, &topicFixture{c, t, forwardtest.NewProxy(t, c, edit), c.Nodes["a"], c.Nodes["b"], forwardtest.Context(t, time.Hour)})
	})
}

func (w *topicFixture) tail(topic string, offset uint64) records {
	s, err := w.p.Topics.ConsumeStream(w.ctx, &logv1.TopicConsumeRequest{Topic: topic, Offset: offset})
	require.NoError(w.t, err)
	return s
}

func (w *topicFixture) read(topic string, offset uint64, opts ...grpc.CallOption) error {
	resp, err := w.p.Topics.Consume(w.ctx, &logv1.TopicConsumeRequest{Topic: topic, Offset: offset}, opts...)
	if err == nil {
		require.Equal(w.t, fmt.Sprint("v", offset), string(resp.Record.Value))
	}
	return err
}

func (w *topicFixture) position() int { return int(w.p.Forwarder.Sessions.Shared().Position()) }

// requests returns the fetches that n has got, once all goroutines wait.
func requests(n *forwardtest.Node) (all []*nodev1.FetchRequest) {
	synctest.Wait()
	n.Set(func() { all = n.Fetches })
	return all
}

func errOf[T any](_ T, err error) error { return err }

func TestSessionTracksPositionsNotOffsets(t *testing.T) {
	for _, topic := range []string{"orders", "default"} {
		withTopics(t, nil, func(t *testing.T, w *topicFixture) {
			require.NoError(t, w.read("other", 0))
			w.FillTopic(topic, 3)
			var header metadata.MD
			require.NoError(t, w.read(topic, 1, grpc.Header(&header)))
			require.Equal(t, []string{forwardtest.ClusterID + ":102"}, header.Get("logd-position"))

			w.FillTopic("other", 7)
			require.ErrorContains(t, w.read(topic, 3), "offset 3 outside [0, 3)")
			require.Equal(t, 110, w.position())

			w.FillTopic("other", 10)
			got, err := w.p.Topics.GetOffsets(w.ctx, &logv1.TopicOffsetsRequest{Topic: topic, Time: proto.Int64(1)})
			require.NoError(t, err)
			require.Equal(t, []uint64{3, 1, w.TopicID(topic)}, []uint64{got.Next, got.GetAtTime(), got.TopicId})
			require.Equal(t, 120, w.position())

			w.FillTopic(topic, 2)
			s := w.tail(topic, 1)
			forwardtest.Expect(t, s, 1, 4)
			require.Equal(t, 122, w.position())

			w.b.Kill()
			asked := requests(w.a)
			require.EqualValues(t, 122, asked[len(asked)-1].MinPosition, "the resumed fetch carries the stream's position")
			w.FillTopic(topic, 1)
			forwardtest.Expect(t, s, 5, 1)
		})
	}
}

// A follower does not serve a read while it lacks records that the session has seen, even if those records belong to
// another topic.
func TestSessionCoversAllTopics(t *testing.T) {
	withTopics(t, nil, func(t *testing.T, w *topicFixture) {
		w.FillTopic("audit", 1)
		require.NoError(t, w.read("audit", 0))
		w.FillTopic("audit", 1)
		w.FillTopic("orders", 1)
		require.NoError(t, w.read("orders", 0))
		w.b.Set(func() { w.b.Lag = 2 })
		w.Order = []string{"b"}
		w.Lead("")
		forwardtest.RequireReason(t, apierr.ReasonBehind, errOf(w.p.Topics.GetOffsets(w.ctx, &logv1.TopicOffsetsRequest{Topic: "audit"})))
		forwardtest.RequireReason(t, apierr.ReasonBehind, w.read("audit", 0))
	})
}

func TestOnlyALaggingNodeGetsTheLongWait(t *testing.T) {
	for _, topic := range []string{"orders", "default"} {
		withTopics(t, nil, func(t *testing.T, w *topicFixture) {
			w.FillTopic(topic, 2)
			forwardtest.RequireReason(t, apierr.ReasonOutOfRange, w.read(topic, 2))
			w.b.Set(func() { w.b.Lag = 1 })
			require.NoError(t, w.read(topic, 1))
			var waits []uint32
			for _, r := range requests(w.b) {
				waits = append(waits, r.WaitMs)
			}
			require.Equal(t, []uint32{5, 5, 50}, waits)
		})
	}
}

func TestRightsOnOneTopicSuffice(t *testing.T) {
	withTopics(t, nil, func(t *testing.T, w *topicFixture) {
		w.FillTopic("orders", 1)
		lost, kept := w.tail("other", 99), w.tail("orders", 0)
		forwardtest.Expect(t, lost, 99, 1)
		forwardtest.Expect(t, kept, 0, 1)
		for _, n := range w.Nodes {
			n.Set(func() {
				n.OnFetch = func(r *nodev1.FetchRequest) error {
					if r.Topic != "orders" {
						return apierr.PermissionDenied{}
					}
					return nil
				}
			})
		}
		w.b.EndTails(nil)
		require.Equal(t, codes.PermissionDenied, status.Code(errOf(lost.Recv())))
		w.FillTopic("orders", 1)
		forwardtest.Expect(t, kept, 1, 1)

		w.FillTopic("other", 8)
		require.NoError(t, w.read("orders", 0))
		require.Equal(t, 110, w.position(), "the first single read asks the leader")
	})
}

func TestReadsOfWrongTopicsAreRefused(t *testing.T) {
	withTopics(t, nil, func(t *testing.T, w *topicFixture) {
		w.SetTopicLowest("other", 3)
		for req, want := range map[*logv1.TopicConsumeRequest]apierr.Reason{
			{}:                              apierr.ReasonInvalid,
			{Topic: "a b"}:                  apierr.ReasonInvalid,
			{Topic: "missing"}:              apierr.ReasonTopicNotFound,
			{Topic: "other", TopicId: 77}:   apierr.ReasonTopicNotFound,
			{Topic: "default", TopicId: 77}: apierr.ReasonTopicNotFound,
			{Topic: "other", Offset: 2}:     apierr.ReasonOutOfRange,
			{Topic: "other", Offset: 101}:   apierr.ReasonOutOfRange,
		} {
			forwardtest.RequireReason(t, want, errOf(w.p.Topics.Consume(w.ctx, req)))
			s, err := w.p.Topics.ConsumeStream(w.ctx, req)
			require.NoError(t, err)
			forwardtest.RequireReason(t, want, errOf(s.Recv()))
		}
		forwardtest.RequireReason(t, apierr.ReasonInvalid, errOf(w.p.Topics.GetOffsets(w.ctx, &logv1.TopicOffsetsRequest{})))
		forwardtest.RequireReason(t, apierr.ReasonTopicNotFound, errOf(w.p.Topics.GetOffsets(w.ctx, &logv1.TopicOffsetsRequest{Topic: "missing"})))
	})
}

// A topic is deleted and created again under the same name, while the node that serves its streams hangs. Those streams
// end, and do not continue in the new topic. (../DESIGN.md X27)
func TestStreamStaysWithItsTopic(t *testing.T) {
	withTopics(t, nil, func(t *testing.T, w *topicFixture) {
		w.CreateTopic("orders")
		old, other := []records{w.tail("orders", 0), w.tail("orders", 0)}, w.tail("other", 100)
		synctest.Wait()
		require.EqualValues(t, 2, w.p.Metric("tails_sharing"))
		w.FillTopic("orders", 2)
		synctest.Wait()
		w.b.Freeze()
		w.DeleteTopic("orders")
		w.FillTopic("orders", 5)

		forwardtest.Expect(t, w.tail("orders", 0), 0, 5)
		for _, s := range old {
			forwardtest.Expect(t, s, 0, 2)
			forwardtest.RequireReason(t, apierr.ReasonTopicNotFound, errOf(s.Recv()))
		}
		w.FillTopic("other", 1)
		forwardtest.Expect(t, other, 100, 1)
	})
}

func TestStreamOfATopicWaitsForNodes(t *testing.T) {
	withTopics(t, nil, func(t *testing.T, w *topicFixture) {
		w.a.Kill()
		w.b.Kill()
		s := w.tail("other", 0)
		time.Sleep(time.Minute)
		w.b.Revive()
		forwardtest.Expect(t, s, 0, 100)
	})
}

func withListenerTopic(topic string) func(*forward.Config) {
	return func(c *forward.Config) { c.Relay.Topic = topic }
}

func TestListenersTopicIsAnEmptyLogAtFirst(t *testing.T) {
	withTopics(t, withListenerTopic("orders"), func(t *testing.T, w *topicFixture) {
		w.Fill(5)
		require.ErrorContains(t, errOf(w.p.Consume(w.ctx, &logv1.ConsumeRequest{})), "offset 0 outside [0, 0)")
		require.ErrorContains(t, errOf(tailFrom(t, w.p, w.ctx, 1).Recv()), "offset 1 outside [0, 0)")
		got, err := w.p.GetOffsets(w.ctx, &logv1.GetOffsetsRequest{Time: proto.Int64(1)})
		require.NoError(t, err)
		require.True(t, proto.Equal(&logv1.GetOffsetsResponse{AtTime: proto.Uint64(0)}, got))
		require.NoError(t, w.read("default", 4), "log.v1.Topics ignores the listener's topic")

		var tails []records
		for range 20 {
			tails = append(tails, tailFrom(t, w.p, w.ctx, 0))
		}
		time.Sleep(15 * time.Second)
		require.Less(t, w.a.Answers.Load(), int64(100), "only one of the waiting tails polls for the topic")
		w.FillTopic("orders", 2)
		for _, s := range tails {
			forwardtest.Expect(t, s, 0, 2)
		}
		resp, err := w.p.Consume(w.ctx, &logv1.ConsumeRequest{Offset: 1})
		require.NoError(t, err)
		require.Equal(t, "orders", string(resp.Record.Key))

		w.DeleteTopic("orders")
		forwardtest.RequireReason(t, apierr.ReasonTopicNotFound, errOf(tails[0].Recv()))
	})
}

func TestDrainEndsTheWaitForATopic(t *testing.T) {
	withTopics(t, withListenerTopic("orders"), func(t *testing.T, w *topicFixture) {
		tails := []records{tailFrom(t, w.p, w.ctx, 0), tailFrom(t, w.p, w.ctx, 0)}
		synctest.Wait()
		w.p.Forwarder.Drain()
		for _, s := range tails {
			forwardtest.RequireReason(t, apierr.ReasonDraining, errOf(s.Recv()))
		}
	})
}

func TestIdleTailsOfManyTopicsAreCheap(t *testing.T) {
	const topics = 400
	withTopics(t, nil, func(t *testing.T, w *topicFixture) {
		for i := range topics {
			w.FillTopic(strconv.Itoa(i), 3)
		}
		for i := range topics {
			forwardtest.Expect(t, w.tail(strconv.Itoa(i), 0), 0, 3)
		}
		require.Zero(t, w.p.Metric("tail_ring_bytes"))
		time.Sleep(25 * time.Second)
		require.Len(t, requests(w.b), topics, "a long heartbeat interval does not count as a stall")
		require.Empty(t, requests(w.a))
		perSecond := 0.0
		for _, r := range requests(w.b) {
			perSecond += 1000 / float64(r.HeartbeatMs)
		}
		require.Less(t, perSecond, 200.0)

		w.b.Freeze()
		w.Order = []string{"a"}
		w.Publish()
		require.Len(t, requests(w.a), topics, "all fetches leave a frozen node as soon as it is out of the table")
		_, failed := w.p.Hints.All()
		require.Empty(t, failed)

		w.a.Set(func() { w.a.NoHeartbeat = true })
		time.Sleep(35 * time.Second)
		moved := map[string]bool{}
		for _, r := range requests(w.a)[topics:] {
			moved[r.Topic] = true
		}
		require.Len(t, moved, topics, "each fetch also detects missing heartbeats")
	})
}

func TestIdleFeedsReleaseMemory(t *testing.T) {
	withTopics(t, func(c *forward.Config) { c.Consume.ShareBytes = 1 }, func(t *testing.T, w *topicFixture) {
		x, y := w.tail("other", 100), w.tail("other", 100)
		synctest.Wait()
		w.FillTopic("other", 3)
		synctest.Wait()
		require.Positive(t, w.p.Metric("tail_ring_bytes"))
		time.Sleep(time.Second)
		require.Zero(t, w.p.Metric("tail_ring_bytes"))
		w.FillTopic("other", 3)
		forwardtest.Expect(t, x, 100, 6)
		forwardtest.Expect(t, y, 100, 6)
	})
}
