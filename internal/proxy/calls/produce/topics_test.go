package produce_test

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/protocols/forward"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

var errForbidden = apierr.PermissionDenied{Why: "not this topic"}

// to builds a request part for a topic, with one record for each value.
func to(topic string, values ...string) *logv1.TopicRecords {
	p := &logv1.TopicRecords{Topic: topic}
	for _, v := range values {
		p.Records = append(p.Records, &logv1.Record{Value: []byte(v)})
	}
	return p
}

// onlyAt makes p conditional on the expected offset, and returns p.
func onlyAt(offset uint64, p *logv1.TopicRecords) *logv1.TopicRecords {
	p.ExpectedOffset = &offset
	return p
}

func single(p *logv1.TopicRecords) *logv1.TopicProduceRequest {
	return &logv1.TopicProduceRequest{Topic: p.Topic, Record: p.Records[0], ExpectedOffset: p.ExpectedOffset}
}

// send calls Produce for one record, and else ProduceBatch.
func send(ctx context.Context, c logv1.TopicsClient, parts ...*logv1.TopicRecords) ([]uint64, error) {
	if len(parts) == 1 && len(parts[0].Records) == 1 {
		resp, err := c.Produce(ctx, single(parts[0]))
		return []uint64{resp.GetOffset()}, err
	}
	resp, err := c.ProduceBatch(ctx, &logv1.ProduceBatchRequest{Parts: parts})
	return resp.GetOffsets(), err
}

// fixture is a proxy in front of the nodes "a" and "b", in virtual time. Node "a" leads.
type fixture struct {
	*forwardtest.Cluster
	t    *testing.T
	p    *forwardtest.Proxy
	a, b *forwardtest.Node
}

func withFixture(t *testing.T, edit func(*forward.Config), fn func(*testing.T, fixture)) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a", "b")
		c.Lead("a")
		s := fixture{c, t, forwardtest.NewProxy(t, c, edit), c.Nodes["a"], c.Nodes["b"]}
		fn(t, s)
		synctest.Wait()
		require.Zero(t, s.p.Metric("produce_bytes_held"))
	})
}

// pendingCall is a call in flight.
type pendingCall struct {
	t       *testing.T
	done    chan struct{}
	offsets []uint64
	err     error
}

// call starts a call, and returns when it has a response or is held.
func (s fixture) call(parts ...*logv1.TopicRecords) *pendingCall {
	return s.callIn(s.t.Context(), parts...)
}

func (s fixture) callWithID(id string, parts ...*logv1.TopicRecords) *pendingCall {
	return s.callIn(metadata.AppendToOutgoingContext(s.t.Context(), "logd-request-id", id), parts...)
}

func (s fixture) callIn(ctx context.Context, parts ...*logv1.TopicRecords) *pendingCall {
	c := &pendingCall{t: s.t, done: make(chan struct{})}
	go func() {
		defer close(c.done)
		c.offsets, c.err = send(ctx, s.p.Topics, parts...)
	}()
	synctest.Wait()
	return c
}

func (c *pendingCall) wait() error {
	<-c.done
	return relay.Refusal(c.err)
}

func (c *pendingCall) requireOffsets(offsets ...uint64) {
	c.t.Helper()
	require.NoError(c.t, c.wait())
	require.Equal(c.t, offsets, c.offsets)
}

// holdRecords opens a stream to node "a", and then makes the proxy hold new records until a node leads again. It
// returns a function that lists the number of parts in each batch that node "a" has received since.
func (s fixture) holdRecords() func() []int {
	require.NoError(s.t, s.call(to("warm", "up")).wait())
	s.Lead("")
	synctest.Wait()
	var parts []int
	s.a.Set(func() {
		s.a.OnAppend = func(r *nodev1.AppendRequest) error {
			s.a.Set(func() { parts = append(parts, len(r.Parts)) })
			return nil
		}
	})
	return func() []int { synctest.Wait(); return parts }
}

type topicStream struct {
	grpc.BidiStreamingClient[logv1.TopicProduceRequest, logv1.ProduceResponse]
}

func (s fixture) stream(records ...*logv1.TopicRecords) topicStream {
	stream, err := s.p.Topics.ProduceStream(s.t.Context())
	require.NoError(s.t, err)
	return topicStream{stream}.send(records...)
}

func (s topicStream) send(records ...*logv1.TopicRecords) topicStream {
	for _, r := range records {
		_ = s.Send(single(r)) // Recv has the error
	}
	synctest.Wait()
	return s
}

// end returns all responses, and how the stream has ended.
func (s topicStream) end() (offsets []uint64, err error) {
	_ = s.CloseSend()
	for {
		resp, err := s.Recv()
		if err != nil {
			return offsets, err
		}
		offsets = append(offsets, resp.Offset)
	}
}

func TestManyTopicsShareABatch(t *testing.T) {
	withFixture(t, nil, func(t *testing.T, s fixture) {
		parts := s.holdRecords()
		var calls []*pendingCall
		for i := range 3 * 64 {
			calls = append(calls, s.call(to(fmt.Sprint("t", i%64), fmt.Sprint(i))))
		}
		more := s.call(to("t64", "v"))
		s.Lead("a")
		for i, c := range calls {
			c.requireOffsets(uint64(i / 64))
			require.Equal(t, fmt.Sprint(i), s.TopicValues(fmt.Sprint("t", i%64))[i/64])
		}
		more.requireOffsets(0)
		require.Equal(t, []int{64, 1}, parts())
		require.Empty(t, s.Values())
	})
}

func TestBatchesFullOfPartsUseTheWindow(t *testing.T) {
	withFixture(t, nil, func(t *testing.T, s fixture) {
		s.holdRecords()
		var last *pendingCall
		for i := range 6 * 64 {
			last = s.callWithID(fmt.Sprint(i), to("t", "v"))
		}
		s.a.Freeze()
		s.Lead("a")
		synctest.Wait()
		s.Lead("b")
		last.requireOffsets(6*64 - 1)
		require.EqualValues(t, 5, s.p.Metric("batches_resent_total"))
	})
}

func TestAProduceBatchIsNeverSplit(t *testing.T) {
	withFixture(t, nil, func(t *testing.T, s fixture) {
		parts := s.holdRecords()
		big := strings.Repeat("x", 500<<10)
		first := s.call(to("t", "first"))
		wide := s.call(slices.Repeat([]*logv1.TopicRecords{to("t", "1", "2")}, 64)...)
		large := s.call(to("t", big), to("default", big))
		many := s.call(to("t", make([]string, 1<<16)...))
		s.Lead("a")
		first.requireOffsets(0)
		require.NoError(t, wide.wait())
		require.EqualValues(t, 127, wide.offsets[63])
		large.requireOffsets(129, 0)
		many.requireOffsets(130)
		require.ElementsMatch(t, []int{1, 64, 2, 1}, parts())
	})
}

// The outcomes are the same if the batch is recalled, or is sent again after its response was lost.
func TestARefusalFailsOnlyItsRequest(t *testing.T) {
	for _, fault := range []string{"none", "recalled", "answer lost"} {
		withFixture(t, nil, func(t *testing.T, s fixture) {
			limit := apierr.TopicLimit{Topic: "new", Limit: "max", Why: "too many"}
			s.Refuse("secret", errForbidden)
			s.Refuse("new", limit)
			s.callWithID("id", onlyAt(0, to("t", "0"))).requireOffsets(0)
			parts := s.holdRecords()
			before := s.call(to("t", "1"))
			refused := map[error]*pendingCall{
				apierr.Conflict{Topic: "t", Expected: 1, Next: 2}: s.call(onlyAt(1, to("t", "no"))),
				errForbidden:             s.call(to("t", "no"), to("secret", "no")),
				limit:                    s.call(to("new", "no")),
				apierr.RequestIDReused{}: s.callWithID("id", to("t", "no")),
			}
			repeat := s.callWithID("id", onlyAt(0, to("t", "0")))
			batch := s.call(onlyAt(2, to("t", "2", "3")), to("u", "0"))
			behind := s.call(to("t", "4"))
			s.a.Set(func() {
				switch count := s.a.OnAppend; fault {
				case "recalled":
					s.a.OnAppend = func(r *nodev1.AppendRequest) error { s.Elect("b"); return count(r) }
				case "answer lost":
					s.a.OnAcked = func(*nodev1.AppendRequest) error { s.Lead("b"); return forwardtest.ErrCut }
				}
			})
			s.Lead("a")
			before.requireOffsets(1)
			repeat.requireOffsets(0)
			batch.requireOffsets(2, 0)
			behind.requireOffsets(4)
			for want, c := range refused {
				require.Equal(t, want, c.wait(), fault)
			}
			require.Equal(t, []string{"0", "1", "2", "3", "4"}, s.TopicValues("t"), fault)
			require.Equal(t, []int{10}, parts(), fault)
			require.Equal(t, 1, s.a.Streams, fault)
		})
	}
}

func TestRightsOnSomeTopics(t *testing.T) {
	withFixture(t, nil, func(t *testing.T, s fixture) {
		s.Refuse("default", errForbidden)
		s.holdRecords()
		denied, allowed := s.call(to("default", "no")), s.call(to("t", "v"))
		s.Lead("a")
		require.Equal(t, errForbidden, denied.wait())
		allowed.requireOffsets(0)
	})
}

func TestALowerLimitFailsOnlyTheLargeRecord(t *testing.T) {
	for _, frozen := range []bool{false, true} {
		withFixture(t, nil, func(t *testing.T, s fixture) {
			s.b.Set(func() { s.b.MaxRecord = 100 })
			s.holdRecords()
			one, large, two := s.call(to("t", "1")), s.call(to("t", strings.Repeat("x", 200))), s.call(to("t", "2"))
			stream := s.stream(to("t", "3"))
			if frozen {
				s.a.Freeze()
				s.Lead("a")
				synctest.Wait()
			}
			s.Lead("b")
			forwardtest.RequireReason(t, apierr.ReasonInvalid, large.wait())
			require.NoError(t, one.wait())
			require.NoError(t, two.wait())
			if _, err := stream.end(); frozen {
				forwardtest.RequireReason(t, apierr.ReasonNotSent, err)
				require.Equal(t, []string{"1", "2"}, s.TopicValues("t"))
			} else {
				require.ErrorIs(t, err, io.EOF)
				require.ElementsMatch(t, []string{"1", "2", "3"}, s.TopicValues("t"))
			}
		})
	}
}

func TestInvalidRequestsReachNoNode(t *testing.T) {
	withFixture(t, func(c *forward.Config) { c.Produce.MaxRecordBytes = 100 }, func(t *testing.T, s fixture) {
		large := strings.Repeat("x", 100)
		for field, parts := range map[string][]*logv1.TopicRecords{
			"topic": {to("", "v")}, "record": {to("t", large)}, "parts": nil,
			"parts[1].topic": {to("t", "v"), to("a b", "v")}, "parts[0].records[1]": {to("t", "v", large)},
		} {
			var invalid apierr.Invalid
			require.ErrorAs(t, s.call(parts...).wait(), &invalid)
			require.Equal(t, field, invalid.Field)
		}
		require.Zero(t, s.a.Streams)
		offsets, err := s.stream(to("t", "v"), to("", "v")).end()
		require.Len(t, offsets, 1)
		forwardtest.RequireReason(t, apierr.ReasonInvalid, err)
	})
}

func TestAStreamEndsAtARefusal(t *testing.T) {
	for code, refused := range map[codes.Code]*logv1.TopicRecords{
		codes.PermissionDenied: to("secret", "no"), codes.FailedPrecondition: onlyAt(7, to("t", "no")),
	} {
		withFixture(t, nil, func(t *testing.T, s fixture) {
			s.Refuse("secret", errForbidden)
			s.a.Set(func() { s.a.OnAppend = func(*nodev1.AppendRequest) error { time.Sleep(time.Millisecond); return nil } })
			offsets, err := s.stream(to("default", "0"), to("t", "0"), to("default", "1"), to("t", "1"), onlyAt(2, to("t", "2")),
				refused, to("t", "no"), to("default", "no")).end()
			require.Equal(t, code, status.Code(err))
			require.Equal(t, []uint64{0, 0, 1, 1, 2}, offsets)
			require.Equal(t, []string{"0", "1", "2"}, s.TopicValues("t"))
			require.Equal(t, []string{"0", "1"}, s.Values())
		})
	}
}

// A topic is deleted while a stream has several records in flight. The client gets the refusal only
// if no later record is appended.
func TestARefusalInTheMiddleOfAStream(t *testing.T) {
	for later, want := range map[string]apierr.Reason{"t": apierr.ReasonTopicNotFound, "u": apierr.ReasonOutcomeUnknown} {
		withFixture(t, nil, func(t *testing.T, s fixture) {
			stream := s.stream(to("t", "0"), to("u", "0"), to("u", "1"))
			s.a.Freeze()
			stream.send(to("t", "no")).send(to(later, "later"))
			s.DeleteTopic("t")
			s.a.Thaw()
			offsets, err := stream.end()
			require.Len(t, offsets, 3)
			forwardtest.RequireReason(t, want, err)
			require.ErrorContains(t, err, `topic "t" not found`)
		})
	}
}

func TestAListenerWithATopic(t *testing.T) {
	withFixture(t, func(c *forward.Config) { c.Relay.Topic = "orders" }, func(t *testing.T, s fixture) {
		s.call(to("default", "d")).requireOffsets(0)
		require.NoError(t, <-forwardtest.ProduceAsync(t, s.p, "0"))
		stream, err := s.p.ProduceStream(t.Context())
		require.NoError(t, err)
		require.NoError(t, stream.Send(forwardtest.Request("1")))
		resp, err := stream.Recv()
		require.NoError(t, err)
		require.EqualValues(t, 1, resp.Offset)
		require.Equal(t, []string{"0", "1"}, s.TopicValues("orders"))
		require.Equal(t, []string{"d"}, s.Values())
	})
}

func TestSessionsTrackPositionsNotOffsets(t *testing.T) {
	withFixture(t, nil, func(t *testing.T, s fixture) {
		end := func() []string { return []string{fmt.Sprint(forwardtest.ClusterID, ":", len(s.Records))} }
		for _, r := range []*logv1.TopicRecords{to("t", "v"), to("default", "v"), onlyAt(0, to("other", "conflict"))} {
			s.FillTopic("other", 10)
			var header metadata.MD
			_, _ = s.p.Topics.Produce(t.Context(), single(r), grpc.Header(&header))
			require.Equal(t, end(), header.Get("logd-position"), r)

			s.FillTopic("other", 10)
			stream := s.stream(r)
			_, _ = stream.end()
			require.Equal(t, end(), stream.Trailer().Get("logd-position"), r)
		}
	})
}

func TestAPrincipalHasOneProducer(t *testing.T) {
	withFixture(t, nil, func(t *testing.T, s fixture) {
		s.call(to("default", "v")).requireOffsets(0)
		s.callWithID("id", to("default", "v")).requireOffsets(1)
		s.call(to("t", "v"), onlyAt(2, to("default", "v"))).requireOffsets(0, 2)
		require.Len(t, s.Producers, 1)
	})
}

// The records are queued before the proxy knows the leader's limit, and earlier ones are in doubt. (../DESIGN.md X14)
func TestAStreamEndsAtARecordTooLargeForTheNextLeader(t *testing.T) {
	withFixture(t, nil, func(t *testing.T, s fixture) {
		s.b.Set(func() { s.b.MaxRecord = 100 })
		s.a.Freeze()
		stream := s.stream(to("default", "0"))
		s.Lead("")
		synctest.Wait()
		stream.send(to("default", "1"), to("default", strings.Repeat("x", 200)), to("default", "no"))
		require.NoError(t, stream.CloseSend())
		synctest.Wait()
		s.Lead("b")
		offsets, err := stream.end()
		require.Equal(t, []uint64{0, 1}, offsets)
		forwardtest.RequireReason(t, apierr.ReasonInvalid, err)
		require.ErrorContains(t, err, "bytes, the limit is 100")
		require.Equal(t, []string{"0", "1"}, s.Values())
	})
}

func TestEveryClientOfASharedPartLearnsWhyItsTopicIsRefused(t *testing.T) {
	for _, topic := range []string{"default", "t"} {
		for _, refusal := range []error{
			errForbidden, apierr.Invalid{Field: "topic", Why: "it is sealed"},
			apierr.Overloaded{RetryAfter: time.Second, Why: "it is full", Limit: "retain_size"},
		} {
			withFixture(t, nil, func(t *testing.T, s fixture) {
				s.Refuse(topic, refusal)
				parts := s.holdRecords()
				call := s.call(to(topic, "no"))
				stream := s.stream(to(topic, "no"), to(topic, "no"))
				s.Lead("a")
				require.Equal(t, refusal, call.wait())
				_, err := stream.end()
				require.Equal(t, refusal, relay.Refusal(err))
				want := []int{1}
				if topic == "t" && apierr.ReasonOf(refusal) == apierr.ReasonOverloaded {
					want = []int{1, 1} // the call may be for another partition
				}
				require.Equal(t, want, parts())
			})
		}
	}
}

func TestAStreamThatIsRefusedBeforeItsHeaderFailsTheWaitingRecords(t *testing.T) {
	withFixture(t, nil, func(t *testing.T, s fixture) {
		ends := make(chan error, 1)
		ends <- apierr.Invalid{Why: "no"}
		s.a.Set(func() { s.a.OnStream = func(string) <-chan error { return ends } })
		forwardtest.RequireReason(t, apierr.ReasonInvalid, s.call(to("default", "no")).wait())
	})
}

func TestRefusingTheOnlyHeldRecordEndsTheStall(t *testing.T) {
	withFixture(t, nil, func(t *testing.T, s fixture) {
		s.b.Set(func() { s.b.MaxRecord = 100 })
		s.Lead("")
		stream := s.stream(to("default", strings.Repeat("x", 200)))
		synctest.Wait()
		require.True(t, s.p.Forwarder.Produces.IsStalled())
		s.Lead("b")
		_, err := stream.end()
		forwardtest.RequireReason(t, apierr.ReasonInvalid, err)
		require.False(t, s.p.Forwarder.Produces.IsStalled())
	})
}
