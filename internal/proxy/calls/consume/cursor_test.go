package consume_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// cursorStream is a client's stream of the cursor "c", whose epoch is 7.
type cursorStream struct {
	*topicFixture
	topic       string
	lastRequest nodev1.HoldCursorRequest // the most recent request
	responses   chan *logv1.ConsumeResponse
	end         chan error
	leave       context.CancelFunc
}

func (w *topicFixture) follow(topic string, exclusive bool) *cursorStream {
	return w.followWith(&logv1.TopicConsumeRequest{Topic: topic, Exclusive: exclusive, TakeOver: exclusive})
}

func (w *topicFixture) followWith(req *logv1.TopicConsumeRequest) *cursorStream {
	req.Cursor, req.Done = "c", "sent"
	ctx, cancel := context.WithCancel(w.ctx)
	s := &cursorStream{topicFixture: w, topic: req.Topic, responses: make(chan *logv1.ConsumeResponse, 100), end: make(chan error, 1), leave: cancel}
	stream, err := w.p.Topics.ConsumeStream(ctx, req)
	require.NoError(w.t, err)
	go func() {
		for {
			resp, err := stream.Recv()
			if err != nil {
				s.end <- err
				return
			}
			s.responses <- resp
		}
	}()
	return s
}

func (s *cursorStream) grant(n *forwardtest.Node, offset, skipped uint64) *forwardtest.Call {
	call := n.Next(&s.lastRequest)
	require.NoError(s.t, call.SendMsg(&nodev1.HoldCursorResponse{TopicId: s.TopicID(s.topic), Epoch: 7, Offset: offset, Skipped: skipped}))
	synctest.Wait()
	return call
}

// token returns the done token that commits the records below next, with a record check.
func (s *cursorStream) token(next int, check uint64) string {
	m := record.Mark{Consumer: record.Consumer{Topic: s.topic, Name: "c"}, Epoch: 7 ^ check, Offset: record.Offset(next)}
	return m.Token()
}

// expect requires that the stream delivers exactly these offsets in the next 15 s. The first response must report the
// given number of skipped records, and the others none.
func (s *cursorStream) expect(skipped uint64, offsets ...int) {
	s.t.Helper()
	time.Sleep(15 * time.Second)
	require.Empty(s.t, s.end)
	require.Len(s.t, s.responses, len(offsets))
	for _, offset := range offsets {
		resp := <-s.responses
		require.Equal(s.t, fmt.Sprint("v", offset), string(resp.Record.Value))
		// The fake's append time is the first offset of the record's batch.
		tokens := []string{s.token(offset+1, 0)}
		for first := 1; first <= offset; first++ {
			tokens = append(tokens, s.token(offset+1, record.CheckOf(int64(first))))
		}
		require.Contains(s.t, tokens, resp.Done)
		require.Equal(s.t, skipped, resp.Skipped)
		skipped = 0
	}
}

func TestASharedCursorStreamContinuesWithoutALeader(t *testing.T) {
	for _, topic := range []string{"t", "default"} {
		withTopics(t, nil, func(t *testing.T, w *topicFixture) {
			w.FillTopic(topic, 5)
			plain, s := w.tail(topic, 5), w.followWith(&logv1.TopicConsumeRequest{Topic: topic, WithHoles: true})
			s.expect(0)
			ownership := s.grant(w.a, 3, 2)
			require.Equal(t, "sent", s.lastRequest.Done)
			s.expect(2, 3, 4)
			require.Equal(t, 105, w.position())
			require.EqualValues(t, 1, w.a.InFlight(), "the only open call to the leader is the ownership")

			w.Lead("")
			ownership.End(forwardtest.ErrCut)
			w.FillTopic(topic, 1)
			s.expect(0, 5)
			shared, err := plain.Recv()
			require.NoError(t, err)
			require.Empty(t, shared.Done)

			w.Lead("b")
			s.grant(w.b, 3, 2)
			require.Equal(t, s.token(3, 0), s.lastRequest.Done)
			w.FillTopic(topic, 1)
			s.expect(0, 6)
		})
	}
}

func TestExclusiveStreamDeliversOnlyWhileItOwnsTheCursor(t *testing.T) {
	withTopics(t, nil, func(t *testing.T, w *topicFixture) {
		w.CreateTopic("t")
		s := w.follow("t", true)
		ownership := s.grant(w.a, 0, 0)
		require.True(t, s.lastRequest.TakeOver)
		pauses := func() {
			synctest.Wait()
			w.FillTopic("t", 1)
			s.expect(0)
		}
		for i, err := range []error{nil, forwardtest.ErrCut, apierr.NotLeader{}, apierr.Overloaded{}, status.Error(codes.Internal, "reset")} {
			ownership.End(err)
			pauses()
			ownership = s.grant(w.a, 0, 0)
			require.True(t, s.lastRequest.Exclusive)
			require.False(t, s.lastRequest.TakeOver, "the owner keeps its epoch")
			s.expect(0, i)
		}
		w.Lead("") // the HoldCursor call looks open, but the proxy may be cut off from the leader
		pauses()
		w.Lead("a")
		s.expect(0, 5)

		w.Lead("b") // node a hangs
		pauses()
		w.b.Next(&s.lastRequest).End(apierr.CursorMoved{Topic: "t", Cursor: "c"})
		forwardtest.RequireReason(t, apierr.ReasonCursorMoved, <-s.end)
		require.Empty(t, s.responses)
	})
}

func TestTokensHaveRecordChecks(t *testing.T) {
	withTopics(t, nil, func(t *testing.T, w *topicFixture) {
		w.CreateTopic("t")
		s := w.follow("t", false)
		s.grant(w.a, 0, 0)
		for _, check := range []uint64{0, record.CheckOf(1), record.CheckOf(2)} { // the first batch has no append time
			w.FillTopic("t", 1)
			done, err := record.ParseToken("done", (<-s.responses).Done)
			require.NoError(t, err)
			require.Equal(t, 7^check, done.Epoch)
		}
	})
}

func TestRetentionOvertakesACursorStream(t *testing.T) {
	withTopics(t, nil, func(t *testing.T, w *topicFixture) {
		w.FillTopic("t", 6)
		w.SetTopicLowest("t", 4)
		s := w.follow("t", false)
		s.grant(w.a, 1, 1)
		s.expect(4, 4, 5)

		for _, n := range w.Nodes {
			n.Kill()
		}
		synctest.Wait()
		w.FillTopic("t", 4)
		w.SetTopicLowest("t", 9)
		for _, n := range w.Nodes {
			n.Revive()
		}
		s.expect(3, 9)
	})
}

func TestCursorStreamEndsWithTheRightError(t *testing.T) {
	moved, denied, busy := apierr.CursorMoved{Topic: "t", Cursor: "c"}, apierr.PermissionDenied{Why: "no"}, apierr.Overloaded{Why: "full"}
	for name, tc := range map[string]struct {
		cause func(*cursorStream)
		want  error
	}{
		"a rewind":                 {func(s *cursorStream) { s.grant(s.a, 0, 0).End(moved) }, moved},
		"a revoked permission":     {func(s *cursorStream) { s.grant(s.a, 0, 0).End(denied) }, denied},
		"a deleted topic":          {func(s *cursorStream) { s.grant(s.a, 0, 0); s.DeleteTopic("t"); s.FillTopic("t", 1) }, apierr.TopicNotFound{}},
		"an overloaded leader":     {func(s *cursorStream) { s.a.Next(&s.lastRequest).End(busy) }, busy},
		"a drain":                  {func(s *cursorStream) { s.grant(s.a, 0, 0); s.p.Forwarder.Drain() }, relay.ErrStopping},
		"a drain before the grant": {func(s *cursorStream) { s.a.Next(&s.lastRequest); s.p.Forwarder.Drain() }, relay.ErrStopping},
		"the client leaves":        {func(s *cursorStream) { s.grant(s.a, 0, 0); s.leave() }, status.Error(codes.Canceled, "")},
	} {
		t.Run(name, func(t *testing.T) {
			withTopics(t, nil, func(t *testing.T, w *topicFixture) {
				w.CreateTopic("t")
				s := w.follow("t", true)
				tc.cause(s)
				err := <-s.end
				require.Equal(t, status.Code(tc.want), status.Code(err), err)
				require.Equal(t, apierr.ReasonOf(tc.want), apierr.ReasonOf(err))
				require.Empty(t, s.responses)
				synctest.Wait()
				require.Zero(t, w.a.InFlight(), "the ownership is released")
			})
		})
	}
}

func TestMisplacedCursorFieldsAreRefused(t *testing.T) {
	withTopics(t, nil, func(t *testing.T, w *topicFixture) {
		_, err := w.p.Topics.Consume(w.ctx, &logv1.TopicConsumeRequest{Topic: "other", WaitMs: 1})
		forwardtest.RequireReason(t, apierr.ReasonInvalid, err)
		for _, req := range []*logv1.TopicConsumeRequest{
			{Done: "d"}, {Exclusive: true}, {Cursor: "c", WaitMs: 1}, {Cursor: "c", Offset: 1}, {Cursor: "c", TopicId: 2},
		} {
			req.Topic = "other"
			s, err := w.p.Topics.ConsumeStream(w.ctx, req)
			require.NoError(t, err)
			_, err = s.Recv()
			forwardtest.RequireReason(t, apierr.ReasonInvalid, err)
		}
	})
}
