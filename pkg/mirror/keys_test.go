package mirror

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

func (s *site) setKeys(topic string, mode logv1.KeyMode) {
	must(s.Topic(topic).Ensure(s.t.Context(), client.TopicSettings{}))
	must(s.Topic(topic).Set(s.t.Context(), client.TopicSettings{Keys: &mode}))
}

// put appends a record for each key in a list. A minus deletes the key instead.
func (s *site) put(topic, keys string) {
	for key := range strings.FieldsSeq(keys) {
		if key, ok := strings.CutPrefix(key, "-"); ok {
			must(s.Topic(topic).Key(key).Delete(s.t.Context(), ""))
		} else {
			must(s.Topic(topic).Produce(s.t.Context(), &logv1.Record{Key: []byte(key)}))
		}
	}
}

func (s *site) compact(topic string) {
	s.erase(topic)
	s.await(func() bool { t := s.copyOf(topic); return t.GetCompaction().GetClean() == t.GetNext() })
}

// dropTombstones compacts a topic until it has that horizon.
func (s *site) dropTombstones(topic string, horizon uint64) {
	must(s.Topic(topic).Set(s.t.Context(), client.TopicSettings{TombstoneAge: new(time.Second)}))
	s.compact(topic)
	s.await(func() bool { return s.copyOf(topic).GetCompaction().GetHorizon() == horizon })
	must(s.Topic(topic).Set(s.t.Context(), client.TopicSettings{TombstoneAge: new(time.Hour)}))
}

func (s *site) requireDeleted(topic, key string) {
	s.t.Helper()
	_, err := s.Topic(topic).Key(key).Get(s.t.Context())
	require.Equal(s.t, apierr.ReasonKeyNotFound, apierr.ReasonOf(err))
}

func TestACopyHasTheKeysOfItsSourceThroughFailoverAndBack(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.put("k", "x y x")
	stop, _ := background(t, newMirror(a, b).Follow)
	awaitEqual(a, b, "k")
	a.setKeys("k", client.KeysNewest) // while a stream runs
	a.put("k", "-y")
	a.setKeys("new", client.KeysHistory)
	a.put("new", "x -x")
	awaitEqual(a, b, "k", "new")
	b.requireDeleted("k", "y")
	require.NoError(t, stop())

	a.put("k", "z")
	mirrorOnce(a, b)
	a.put("k", "z w z")
	a.compact("k")
	require.Equal(t, []string{"k"}, must(newMirror(a, b).Status(ctx, "")).Unchecked, "the last copied record is compacted")
	status := must(newMirror(a, b).Promote(ctx, "", false))
	require.True(t, status.IsComplete() && len(status.MayRepeat) == 0, "%+v", status)
	b.compact("k")
	require.NoError(t, checkEqual(a, b, "k"))

	must(b.Topic("k").Key("y").IfAbsent().Append(ctx, "", &logv1.Record{}))
	must(b.Topic("k").Key("z").IfOffset(7).Delete(ctx, ""))
	b.put("k", "y")
	b.compact("k")
	require.Empty(t, mirrorOnce(b, a).Problems)
	a.requireDeleted("k", "z")
	require.EqualValues(t, 10, must(a.Topic("k").Key("y").Get(ctx)).GetOffset())
}

func TestNoCopyAndNoCopiedCursorMissesATombstone(t *testing.T) {
	ctx, a, b := twoSites(t)
	c := newSite(t)
	a.setKeys("k", client.KeysHistory) // with newest, the last record would stay
	a.put("k", "x y z")
	must(a.Topic("k").Cursor("early").Rewind(ctx, 1))
	mirrorOnce(a, b)
	m := &stepper{from: a, Mirror: newMirror(a, b)}
	require.NoError(t, m.survey())
	m.cancel()
	a.put("k", "w -x")
	a.dropTombstones("k", 5) // so the topic begins and ends in a hole
	must(a.Topic("k").Cursor("late").Rewind(ctx, 2))

	_, err := must(m.session.openStream(ctx)).Recv()
	require.ErrorIs(t, streamError(err), errReplan, "a stream notices it without a survey")
	b.restart()
	stopped := topicOf(mirrorOnce(a, b), "k")
	require.Equal(t, Outdated, stopped.State)
	require.Contains(t, stopped.Problem, "delete the topic in the target")

	b.deleteTopic("k")
	for steps := 0; changeOnce(a, b); steps++ {
		require.Less(t, steps, 20)
		require.Empty(t, mirrorOnce(b, c).Problems)
	}
	require.NoError(t, checkEqual(a, c, "k"))
	require.True(t, new(must(newMirror(b, c).Promote(ctx, "", false))).IsComplete())
	c.requireDeleted("k", "x")
	_, err = c.Topic("k").Cursor("early").Next(ctx, "", 0)
	require.Equal(t, apierr.ReasonTombstonesMissed, apierr.ReasonOf(err))
	require.EqualValues(t, 2, must(c.Topic("k").Cursor("late").Next(ctx, "", 0)).GetRecord().GetOffset())
}

func TestRecordsReadBeforeACompactionJoinNoLaterCopy(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.setKeys("k", client.KeysNewest)
	mirrorOnce(a, b)
	a.put("k", "x")
	slow, stream := openSession(ctx, a, b)
	stale := must(stream.Recv())
	a.put("k", "-x")
	a.compact("k")
	openSession(ctx, a, b)
	require.ErrorContains(t, slow.write(ctx, stale, inbox{}), "read them again")
}

func TestACopyWithinACompactedRangeIsNeitherCompleteNorExact(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.setKeys("k", client.KeysNewest)
	a.put("k", "first")
	a.produce("in", 3)
	got := a.receive(3)
	mirrorOnce(a, b)
	m := &stepper{from: a, Mirror: newMirror(a, b)}
	require.NoError(t, m.survey())
	m.cancel()
	require.Empty(t, mayRepeat(a, b))
	for i, key := range []string{"x", "y", "x"} {
		must(a.AppendKeysDone(ctx, "", got[i].GetReceipt(), a.Topic("k").Key(key).Part(&logv1.Record{})))
	}
	a.compact("k")
	m.stream = must(m.session.openStream(ctx))
	require.NoError(t, m.copy(2)) // the hole, and y

	lost := newMirror(a, b)
	lost.source.configured = nil
	status := must(lost.Promote(ctx, "", true))
	require.Equal(t, []string{"k"}, status.Incomplete)
	require.Equal(t, []Consumer{everyConsumer}, status.MayRepeat)
	b.requireDeliveries(0, 2)
}

func TestABatchWithMoreHolesThanARequestHoldsIsCopied(t *testing.T) {
	ctx, a, b := twoSites(t)
	topic := strings.Repeat("k", 120)
	a.setKeys(topic, client.KeysNewest)
	records := make([]*logv1.Record, 30_000)
	for i := range records {
		records[i] = &logv1.Record{Key: fmt.Append(nil, i/2)}
	}
	must(a.ProduceBatch(ctx, "", a.Topic(topic).Part(records...)))
	a.compact(topic)
	status := mirrorOnce(a, b)
	require.Empty(t, status.Incomplete)
	require.Empty(t, status.MayRepeat)
	require.NoError(t, checkEqual(a, b, topic))
}

func TestAFillTellsCompactedRecordsFromFinishedJobs(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.keepUnfinished(time.Second)
	a.setKeys("in", client.KeysHistory)
	a.pinJobs()
	require.True(t, changeOnce(a, b))
	for b.copyOf("in").GetNext() < 3 {
		require.True(t, changeOnce(a, b))
	}
	a.pinJobs() // the floor rises during the fill
	a.put("in", "x y z -y")
	a.compact("in")
	require.Empty(t, mirrorOnce(a, b).Problems)
	require.EqualValues(t, 10, b.copyOf("in").GetLowest())
	require.NoError(t, checkEqual(a, b, "in"))
	require.True(t, new(must(newMirror(a, b).Promote(ctx, "", false))).IsComplete())
	b.receive(10)
	b.requirePinnedJobs(0, 3, 5, 8)
}

func TestASkippedCopyStartsWithTheSourcesCleanOffset(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.setKeys("k", client.KeysNewest)
	a.put("k", "x")
	mirrorOnce(a, b)
	a.put("k", "y z -x w")
	must(a.Topic("k").Trim(ctx, 2))
	a.dropTombstones("k", 4)
	require.Equal(t, Gap, topicOf(mirrorOnce(a, b), "k").State)
	must(newMirror(a, b).Skip(ctx, []string{"k"}, confirmSkip))
	require.NoError(t, checkEqual(a, b, "k"))
	b.requireDeleted("k", "x")
}

func TestACopyRemovesATombstoneThatExpiredInItsSourceFirst(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.setKeys("k", client.KeysHistory)
	a.put("k", "x -x y")
	a.compact("k")
	mirrorOnce(a, b)
	a.dropTombstones("k", 2)
	mirrorOnce(a, b)
	b.erase("default") // packs the copy, but forces no compaction
	b.await(func() bool {
		var stored int
		err := b.Topic("k").ConsumeRange(ctx, 0, 3, func(*logv1.Record) error { stored++; return nil })
		return err == nil && stored == 1
	})
}
