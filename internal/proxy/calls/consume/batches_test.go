package consume_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/base/limits/throttle"
	"github.com/logd-io/logd/internal/proxy/protocols/forward"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// requireBatch requires that the next response has the records with these offsets.
func (w *topicFixture) requireBatch(s records, offsets ...uint64) *logv1.ConsumeResponse {
	w.t.Helper()
	resp, err := s.Recv()
	require.NoError(w.t, err)
	var got []uint64
	for _, rec := range resp.Records {
		got = append(got, rec.Offset)
	}
	require.Equal(w.t, offsets, got)
	return resp
}

func TestBatchesAreSharedAndNeverWait(t *testing.T) {
	withScript(t, func(t *testing.T, w *topicFixture) {
		began := time.Now()
		plain := w.open(&logv1.TopicConsumeRequest{WithBatches: true})
		told := w.open(&logv1.TopicConsumeRequest{WithBatches: true, WithHoles: true})
		fetch := w.fetchAt(w.b, 0).send(9, 0, 1, 1, 1, 2, 1)
		require.EqualValues(t, 9, w.requireBatch(plain, 0, 1, 2).GetCleanOffset())
		require.Nil(t, w.requireBatch(plain, 5).CleanOffset)
		w.requireBatch(told, 0, 1, 2)
		w.requireNext(told, 0, 5, nil)
		w.requireBatch(w.open(&logv1.TopicConsumeRequest{WithBatches: true, Offset: 1}), 1, 2)
		require.Zero(t, time.Since(began))

		fetch.End(forwardtest.ErrCut)
		w.fetchAt(w.a, 6).send(4, 0, 1, 1)
		require.EqualValues(t, 4, w.requireBatch(plain, 6, 7).GetCleanOffset())
		w.p.Forwarder.Drain()
		forwardtest.RequireReason(t, apierr.ReasonDraining, errOf(plain.Recv()))
	})
}

func TestBatchesOfACursorNeedItsOwnership(t *testing.T) {
	withScript(t, func(t *testing.T, w *topicFixture) {
		s, err := w.p.Topics.ConsumeStream(w.ctx, &logv1.TopicConsumeRequest{Topic: "t", Cursor: "c", Exclusive: true, WithBatches: true})
		require.NoError(t, err)
		ownership := w.a.Next(new(nodev1.HoldCursorRequest))
		require.NoError(t, ownership.SendMsg(&nodev1.HoldCursorResponse{TopicId: w.TopicID("t"), Epoch: 7, Offset: 1, Skipped: 1}))
		fetch := w.fetchAt(w.b, 1)
		two := testutil.Batch([]byte{}, []byte{})
		require.NoError(t, fetch.SendMsg(&nodev1.FetchResponse{Batches: []*nodev1.Batch{
			{Count: 2, Records: two, Timestamp: 10}, {FirstOffset: 2, Count: 2, Records: two, Timestamp: 20},
		}}))
		resp := w.requireBatch(s, 1, 2, 3)
		require.EqualValues(t, 1, resp.Skipped)
		for i, appended := range []int64{10, 20, 20} {
			want := record.Mark{Consumer: record.Consumer{Topic: "t", Name: "c"}, Epoch: 7 ^ record.CheckOf(appended), Offset: record.Offset(i + 2)}
			require.Equal(t, want.Token(), resp.DoneTokens[i])
		}

		ownership.End(forwardtest.ErrCut)
		synctest.Wait()
		fetch.at = 4
		fetch.send(0, 0, 1)
		w.a.Next(new(nodev1.HoldCursorRequest)).End(apierr.CursorMoved{Topic: "t", Cursor: "c"})
		forwardtest.RequireReason(t, apierr.ReasonCursorMoved, errOf(s.Recv()))
	})
}

func TestBatchesKeepToTheRateAndFreeTheirMemory(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		const count, size = 1000, 8000
		c, budget := forwardtest.NewCluster(t, "a", "b"), membudget.New(64<<20, nil)
		c.Lead("a")
		c.FillBig(count, size)
		rates, err := throttle.New(throttle.Config{Rates: throttle.Rates{Consume: 1 << 20}, Namespace: "logproxy"})
		require.NoError(t, err)
		p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) {
			forwardtest.WithBudget(budget)(cfg)
			cfg.Relay.Rates = rates
		})
		began := time.Now()
		s, err := p.ConsumeStream(t.Context(), &logv1.ConsumeRequest{WithBatches: true})
		require.NoError(t, err)
		for next := uint64(0); next < count; {
			resp, err := s.Recv()
			require.NoError(t, err)
			for _, rec := range resp.Records {
				require.Equal(t, forwardtest.BigValue(next, size), rec.Value)
				next++
			}
		}
		require.Greater(t, time.Since(began), 3*time.Second, "a burst of 4 MiB, then 1 MiB per second")
		p.Stop()
		require.Zero(t, budget.Usage(membudget.Streams).Reserved)
	})
}
