package mirror

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/txntest"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// transact writes a value to "left" and to "right", and leaves the transaction open.
func (s *site) transact(id, value string) *txntest.Producer {
	s.t.Helper()
	for _, name := range []string{"left", "right"} {
		if _, err := s.Topic(name).Create(s.t.Context(), 0); apierr.ReasonOf(err) != apierr.ReasonTopicExists {
			require.NoError(s.t, err)
		}
	}
	return txntest.New(s.t, s.cluster.Kafka(), id).Write(&kgo.Record{Topic: "left", Value: []byte(value)}, &kgo.Record{Topic: "right", Value: []byte(value)})
}

// values returns what a reader of a topic gets now.
func (s *site) values(topic string) (all []string) {
	s.t.Helper()
	require.NoError(s.t, s.Topic(topic).ScanPartitions(s.t.Context(), client.Range{}, func(_ *uint32, r *logv1.Record) error {
		all = append(all, string(r.GetValue()))
		return nil
	}))
	return all
}

func (s *site) requireBoth(want ...string) {
	s.t.Helper()
	require.Equal(s.t, want, s.values("left"), "the topic left")
	require.Equal(s.t, want, s.values("right"), "the topic right")
}

// awaitOpen waits until a site has that many transactions with open records.
func (s *site) awaitOpen(want int) {
	s.t.Helper()
	testutil.Eventually(s.t, testTimeout, func() error {
		open, err := s.Transactions(s.t.Context(), "")
		if err == nil && len(open.GetTransactions()) != want {
			return fmt.Errorf("the open transactions are %v", open)
		}
		return err
	})
}

// T2, T7.
func TestACopyShowsATransactionOnlyAfterItsCommit(t *testing.T) {
	_, a, b := twoSites(t)
	a.transact("early", "aborted").Abort()
	first := a.transact("first", "a")
	second := a.transact("second", "aborted")
	a.produce("plain", 1)
	stop, _ := background(t, newMirror(a, b).Follow)
	awaitEqual(a, b, "plain") // an open transaction stalls no other topic
	b.awaitOpen(2)
	b.requireBoth()
	first.Commit()
	b.awaitOpen(1)
	b.requireBoth("a")

	// The next stream must go back for the outcome, although the copy has all records.
	require.NoError(t, stop())
	third := a.transact("third", "b")
	mirrorOnce(a, b)
	second.Abort()
	third.Commit()
	a.pack()
	b.restart()
	require.Empty(t, mirrorOnce(a, b).Problems)
	b.awaitOpen(0)
	b.requireBoth("a", "b")
	require.NoError(t, checkEqual(a, b, "left", "right"))
}

func TestACopyOfACopyGetsTheOutcomes(t *testing.T) {
	_, a, b := twoSites(t)
	c := newSite(t)
	committed := a.transact("first", "a")
	aborted := a.transact("second", "aborted")
	mirrorOnce(a, b)
	mirrorOnce(b, c)
	c.requireBoth()
	committed.Commit()
	aborted.Abort()
	mirrorOnce(a, b)
	mirrorOnce(b, c)
	c.awaitOpen(0)
	c.requireBoth("a")
}

// R2: a consumer that moves to the target neither repeats nor skips an input.
func TestACopiedCommitMovesTheCursorWithItsOutputs(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("in", 2)
	must(a.Topic("out").Create(ctx, 0))
	session := must(kgo.NewGroupTransactSession(kgo.SeedBrokers(a.cluster.Kafka()...), kgo.TransactionalID("copier"), kgo.ConsumerGroup("g"), kgo.ConsumeTopics("in")))
	defer session.Close()
	copyOne := func() {
		input := session.PollRecords(ctx, 1).Records()[0]
		require.NoError(t, session.Begin())
		require.NoError(t, session.ProduceSync(ctx, &kgo.Record{Topic: "out", Value: input.Value}).FirstErr())
	}
	copyOne()
	require.True(t, must(session.End(ctx, kgo.TryCommit)))
	m := newMirror(a, b)
	m.period = time.Hour // so no snapshot brings the cursor
	background(t, m.Follow)
	copyOne()
	b.awaitOpen(1)
	require.True(t, must(session.End(ctx, kgo.TryCommit)))
	b.awaitOpen(0)
	require.Len(t, b.values("out"), 2)
	got := must(nodev1.NewKafkaClient(b.Conn()).FetchOffsets(ctx, &nodev1.FetchOffsetsRequest{Group: []byte("g"), Partitions: []*nodev1.GroupOffset{{Topic: []byte("in")}}}))
	require.EqualValues(t, 2, got.GetOffsets()[0].GetOffset())
}

// T7.
func TestAPlannedPromotionWaitsForOpenTransactions(t *testing.T) {
	ctx, a, b := twoSites(t)
	open := a.transact("first", "a")
	mirrorOnce(a, b)
	impatient := newMirror(a, b)
	impatient.cfg.Timeout = time.Second
	_, err := impatient.Promote(ctx, "", false)
	require.ErrorIs(t, err, ErrIncomplete)
	require.ErrorIs(t, err, errOpenTransactions)

	open.Commit() // the seal allows that
	require.True(t, new(must(newMirror(a, b).Promote(ctx, "", false))).IsComplete())
	b.requireBoth("a")
	b.transact("first", "b").Commit()
	b.requireBoth("a", "b")
}

// T3, T7.
func TestAForcedPromotionAbortsWhatIsOpenInTheCopy(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.transact("first", "a").Commit()
	open := a.transact("second", "only in the source")
	mirrorOnce(a, b)
	open.Commit()
	forcePromote(a, b)
	b.awaitOpen(0)
	b.transact("second", "b").Commit()
	b.requireBoth("a", "b")

	// The old source has a record where the new one has a hole.
	must(newMirror(a, b).Seal(ctx))
	require.ErrorContains(t, newMirror(b, a).Follow(ctx), `topic "left": the record at offset 1`)
}
