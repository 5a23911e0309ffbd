package consume_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

const longHole = 4_000_000_000

// withScript lets the test respond to the fetches of the topic "t". The proxy tries the follower first.
func withScript(t *testing.T, test func(*testing.T, *topicFixture)) {
	withTopics(t, nil, func(t *testing.T, w *topicFixture) {
		w.CreateTopic("t")
		for _, n := range w.Nodes {
			n.Set(func() { n.PassesTails = true })
		}
		test(t, w)
	})
}

// script is a node's side of a fetch.
type script struct {
	*forwardtest.Call
	t  *testing.T
	at uint64
}

func (w *topicFixture) fetchAt(n *forwardtest.Node, offset uint64) *script {
	var req nodev1.FetchRequest
	s := &script{n.Next(&req), w.t, offset}
	require.Equal(w.t, offset, req.Offset)
	return s
}

// send sends one response. A count of 1 is a record, and any other a hole.
func (s *script) send(clean, horizon uint64, counts ...uint32) *script {
	resp := &nodev1.FetchResponse{CleanOffset: &clean, Horizon: horizon}
	for _, count := range counts {
		b := &nodev1.Batch{FirstOffset: s.at, Count: count}
		s.at += uint64(count)
		if count == 1 {
			b.Records = testutil.Batch([]byte{})
		}
		resp.Batches = append(resp.Batches, b)
	}
	require.NoError(s.t, s.SendMsg(resp))
	synctest.Wait()
	return s
}

func (w *topicFixture) open(req *logv1.TopicConsumeRequest) records {
	req.Topic, req.TopicId = "t", w.TopicID("t")
	s, err := w.p.Topics.ConsumeStream(w.ctx, req)
	require.NoError(w.t, err)
	synctest.Wait()
	return s
}

func (w *topicFixture) requireNext(s records, offset, holeEnd uint64, clean *uint64) {
	w.t.Helper()
	resp, err := s.Recv()
	require.NoError(w.t, err)
	require.Equal(w.t, []any{offset, holeEnd, clean}, []any{resp.GetRecord().GetOffset(), resp.HoleEnd, resp.CleanOffset})
}

func TestTailsShareHolesButNotCleanOffsets(t *testing.T) {
	withScript(t, func(t *testing.T, w *topicFixture) {
		clean := new(uint64(9))
		plain, told := w.tail("t", 0), w.open(&logv1.TopicConsumeRequest{WithHoles: true})
		outdated := w.open(&logv1.TopicConsumeRequest{CleanOffset: new(uint64(8))})
		fetch := w.fetchAt(w.b, 0).send(9, 9, longHole)
		w.requireNext(told, 0, longHole, clean)
		forwardtest.RequireReason(t, apierr.ReasonTombstonesMissed, errOf(outdated.Recv()))
		inside := w.open(&logv1.TopicConsumeRequest{Offset: 9, CleanOffset: new(uint64(0)), WithHoles: true})
		w.requireNext(inside, 0, longHole, new(uint64(0)))

		fetch.End(forwardtest.ErrCut)
		w.fetchAt(w.a, longHole).send(9, 9, 1, 2, 1)
		w.requireNext(told, longHole, 0, nil)
		w.requireNext(plain, longHole, 0, clean)
		w.requireNext(plain, longHole+3, 0, nil)
	})
}

func TestALaggingNodeLowersATailsCleanOffset(t *testing.T) {
	withScript(t, func(t *testing.T, w *topicFixture) {
		s := w.tail("t", 0)
		w.fetchAt(w.b, 0).send(9, 9, 1).End(forwardtest.ErrCut)
		w.fetchAt(w.a, 1).send(4, 0, 1).send(9, 4, 1).send(9, 9, 1)
		w.requireNext(s, 0, 0, new(uint64(9)))
		w.requireNext(s, 1, 0, new(uint64(4)))
		w.requireNext(s, 2, 0, nil)
		forwardtest.RequireReason(t, apierr.ReasonTombstonesMissed, errOf(s.Recv()))
	})
}

func TestACursorAvoidsNodesAndFeedsFromBeforeItsCleanOffset(t *testing.T) {
	withScript(t, func(t *testing.T, w *topicFixture) {
		w.open(&logv1.TopicConsumeRequest{})
		w.open(&logv1.TopicConsumeRequest{}) // a feed with two readers keeps its ring
		w.fetchAt(w.b, 0).send(0, 0, 1)

		s := w.follow("t", false)
		require.NoError(t, w.a.Next(&s.lastRequest).SendMsg(&nodev1.HoldCursorResponse{TopicId: w.TopicID("t"), Epoch: 7, CleanOffset: 9}))
		w.fetchAt(w.b, 0).send(0, 0, 1)
		w.fetchAt(w.a, 0).send(9, 9, 3, 1).send(20, 10, 1)
		resp := <-s.responses
		require.Equal(t, []any{s.token(4, 0), uint64(0)}, []any{resp.Done, resp.Skipped})
		forwardtest.RequireReason(t, apierr.ReasonTombstonesMissed, <-s.end)
	})
}
