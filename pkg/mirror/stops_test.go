package mirror

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/config"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// copyThree leaves three records of the topic in both sites. The returned function restores the source to a state with
// only the first record.
func copyThree(a, b *site, topic string) (restore func()) {
	a.t.Helper()
	a.produce(topic, 1)
	restore = a.snapshot()
	a.produce(topic, 2)
	mirrorOnce(a, b)
	return restore
}

// rollBackSource leaves three records of the topic in the target, and the first of them in the restored source.
func rollBackSource(a, b *site, topic string) {
	a.t.Helper()
	copyThree(a, b, topic)()
}

// stoppedSites returns two sites after rollBackSource. The mirror has stored a stop (see stopCursor) in the copy.
func stoppedSites(t *testing.T, topic string) (context.Context, *site, *site) {
	t.Helper()
	ctx, a, b := twoSites(t)
	rollBackSource(a, b, topic)
	require.Equal(t, Foreign, topicOf(mirrorOnce(a, b), topic).State)
	return ctx, a, b
}

// stopReversibly makes the source lose records of "orders", so that the mirror stops copying the topic. The returned
// function restores those records.
func stopReversibly(a, b *site) (restoreNewest func()) {
	a.t.Helper()
	restoreOlder := copyThree(a, b, "orders")
	restoreNewest = a.snapshot()
	restoreOlder()
	require.Equal(a.t, 1, mirrorOnce(a, b).Stopped)
	return restoreNewest
}

func (s *site) cursorNames(topic string) (names []string) {
	s.t.Helper()
	cursors, err := s.Cursors(s.t.Context(), topic)
	require.NoError(s.t, err)
	for _, c := range cursors {
		names = append(names, c.GetName())
	}
	return names
}

func (s *site) deleteTopic(name string) {
	s.t.Helper()
	_, err := s.Topic(name).Delete(s.t.Context())
	require.NoError(s.t, err)
}

func TestAStopOutlastsTheRecordThatDiffers(t *testing.T) {
	for name, tc := range map[string]struct {
		topic string
		grows int
	}{
		"retention ends at the copy's end": {"orders", 2},
		"retention passes the copy's end":  {"orders", 3},
		"the default topic":                {"default", 2},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, a, b := stoppedSites(t, tc.topic)
			a.produce(tc.topic, tc.grows)
			a.expire(tc.topic)
			a.produce(tc.topic, 1)
			b.restart()

			require.Equal(t, Foreign, topicOf(mirrorOnce(a, b), tc.topic).State)
			_, err := newMirror(a, b).Promote(ctx, "", false)
			require.ErrorIs(t, err, ErrIncomplete)
			_, err = newMirror(a, b).Skip(ctx, []string{"*"}, confirmSkip)
			require.ErrorContains(t, err, "no copy of * has a gap")
			kept, err := b.records(tc.topic)
			require.NoError(t, err)
			require.Len(t, kept, 3)
		})
	}
}

func TestAStopOutlastsTheSourcesTopicAndEndsWithTheCopy(t *testing.T) {
	ctx, a, b := stoppedSites(t, "orders")
	a.deleteTopic("orders")
	require.Equal(t, Foreign, topicOf(mirrorOnce(a, b), "orders").State)
	b.deleteTopic("orders")
	_, err := newMirror(a, b).Promote(ctx, "", false)
	require.NoError(t, err)
}

func TestAStopIsWrittenOnceAndShowsWithoutTheSource(t *testing.T) {
	ctx, a, b := stoppedSites(t, "orders")
	m := newMirror(a, b)
	c, err := m.inspect(ctx, "")
	require.NoError(t, err)
	_, err = (&session{Mirror: &Mirror{}}).storeStops(ctx, c)
	require.NoError(t, err, "storeStops makes no call, which would fail without addresses")

	m.source.configured = nil
	s, err := m.Status(ctx, "")
	require.NoError(t, err)
	require.Equal(t, Foreign, topicOf(s, "orders").State)
}

func TestALostTopicStaysForeignWhenItsIDIsReused(t *testing.T) {
	for name, tc := range map[string]struct {
		newTopic   string
		isSurveyed bool
	}{
		"outside the patterns, after a survey": {"private", true},
		"inside the patterns, before a survey": {"orders.other", false},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, a, b := twoSites(t)
			a.produce("orders.old", 1)
			restore := a.snapshot()
			a.produce("orders.lost", 2)
			mirrorOnce(a, b, "orders.*")
			restore()
			if tc.isSurveyed {
				mirrorOnce(a, b)
			}
			a.produce(tc.newTopic, 1)
			s := mirrorOnce(a, b)
			require.Equal(t, Foreign, topicOf(s, "orders.lost").State)
			require.Equal(t, 1, s.Stopped)
			_, err := newMirror(a, b).Promote(ctx, "", false)
			require.ErrorIs(t, err, ErrIncomplete)
		})
	}
}

func TestASourceWithAnEarlierTopicOfTheNameHasLostTheCopysTopic(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("orders", 1)
	restore := a.snapshot()
	a.deleteTopic("orders")
	_, err := a.Topic("orders").Create(ctx, 0)
	require.NoError(t, err)
	a.produce("orders", 2)
	mirrorOnce(a, b, "orders")
	restore()
	a.produce("private", 1)
	require.Equal(t, Foreign, topicOf(mirrorOnce(a, b), "orders").State)
}

func TestAStopEndsWhenTheSourceGetsItsNewestDisksBack(t *testing.T) {
	_, a, b := twoSites(t)
	restoreNewest := stopReversibly(a, b)
	require.Equal(t, []string{"logd-mirror.foreign"}, b.cursorNames("orders"))
	restoreNewest()
	require.Empty(t, mirrorOnce(a, b).Problems)
	require.Empty(t, b.cursorNames("orders"))
}

func TestAnIdleTopicGoesOnAfterItsRecordsExpire(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("orders", 2)
	mirrorOnce(a, b)
	a.expire("orders")
	a.produce("orders", 1)
	s, err := newMirror(a, b).Promote(ctx, "", false)
	require.NoError(t, err)
	require.EqualValues(t, 2, *topicOf(s, "orders").LastCopied)
}

func TestMirroringBackRespectsAStopAndDoesNotCopyIt(t *testing.T) {
	ctx, a, b := twoSites(t)
	rollBackSource(a, b, "orders")
	a.produce("orders", 2)
	s, err := newMirror(a, b).Promote(ctx, "", true)
	require.NoError(t, err)
	b.expire("orders")
	b.produce("orders", 1)
	require.ErrorContains(t, newMirror(b, a).run(ctx, &task{isCatchUp: true}), `topic "orders": the record at offset 2`)
	require.False(t, s.IsComplete(), "the target has other records than the source at two offsets")

	a.deleteTopic("orders")
	require.Empty(t, mirrorOnce(b, a).Problems)
	require.NoError(t, checkEqual(a, b, "orders"))
	require.Empty(t, a.cursorNames("orders"))
}

func TestAStopFromBeforeAPromotionDoesNotStopTheNextCopy(t *testing.T) {
	ctx, a, b := stoppedSites(t, "orders")
	forcePromote(a, b)
	a.deleteTopic("orders")
	mirrorOnce(b, a)
	_, err := newMirror(b, a).Promote(ctx, "", false)
	require.NoError(t, err)
	a.expire("orders")
	a.produce("orders", 1)

	s := &session{Mirror: newMirror(a, b), task: &task{}}
	require.ErrorIs(t, s.survey(ctx), errReplan)
	require.NoError(t, s.survey(ctx)) // with a backlog, the next survey comes before the topic's first record
	require.Empty(t, mirrorOnce(a, b).Problems)
	require.Empty(t, b.cursorNames("orders"))
}

func TestASlowMirrorDoesNotStopTheCopyThatReplacedAForeignOne(t *testing.T) {
	for name, isEmpty := range map[string]bool{"empty": true, "with records that the source has dropped since": false} {
		t.Run(name, func(t *testing.T) {
			ctx, a, b := twoSites(t)
			rollBackSource(a, b, "orders")
			slow := &session{Mirror: newMirror(a, b)}
			outdated, err := slow.inspect(ctx, "")
			require.NoError(t, err)
			a.produce("orders", 2)
			if isEmpty {
				a.expire("orders")
			}
			b.deleteTopic("orders")
			require.Empty(t, mirrorOnce(a, b).Problems)
			if !isEmpty {
				a.expire("orders")
				a.produce("orders", 1)
			}

			_, err = slow.storeStops(ctx, outdated)
			require.NoError(t, err)
			require.Empty(t, mirrorOnce(a, b).Problems)
			require.Empty(t, b.cursorNames("orders"))
		})
	}
}

func TestAPromotedCopyIsIncompleteIfTheSourceReturnsWithOlderDisks(t *testing.T) {
	for name, tc := range map[string]struct{ source, target int }{ // the records after the promotion
		"the source stays shorter":      {source: 1},
		"the source regains its length": {source: 2},
		"the target grows too":          {source: 2, target: 1},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, a, b := twoSites(t)
			restore := copyThree(a, b, "orders")
			forcePromote(a, b)
			restore()
			a.produce("orders", tc.source)
			b.produce("orders", tc.target)
			s, err := newMirror(a, b).Seal(ctx)
			require.NoError(t, err)
			require.False(t, s.IsComplete())
		})
	}
}

func TestAPromotedCopyIsCompleteIfTheSourceReturnsWithItsNewestDisks(t *testing.T) {
	ctx, a, b := twoSites(t)
	restoreNewest := stopReversibly(a, b)
	forcePromote(a, b)
	restoreNewest()
	s, err := newMirror(a, b).Seal(ctx)
	require.NoError(t, err)
	require.True(t, s.IsComplete(), s.Problems)
	b.produce("orders", 1)
	s, err = newMirror(a, b).Status(ctx, "")
	require.NoError(t, err)
	require.True(t, s.IsComplete(), s.Problems)
}

func TestAFullTargetReportsTheStopThatItRefusesAndStoresItOnceItHasSpace(t *testing.T) {
	t.Parallel()
	a, b := newSite(t), newSite(t, func(n *config.Node) { n.Cursors.Max = 1 })
	a.produce("other", 1)
	mirrorOnce(a, b, "orders", "other")
	rollBackSource(a, b, "orders")
	b.produce("own", 1)
	_, err := b.Topic("own").Cursor("only").Rewind(t.Context(), 0)
	require.NoError(t, err)

	m := newMirror(a, b)
	background(t, m.Follow)
	awaitState(t, m, "orders", Foreign)
	require.Contains(t, fmt.Sprint(m.Last().Problems), "the target refuses the cursor that keeps a foreign topic stopped")
	require.Empty(t, b.cursorNames("orders"))
	a.produce("other", 1)
	awaitEqual(a, b, "other")

	b.deleteTopic("own")
	require.Eventually(t, func() bool { return len(m.Last().Problems) == 1 }, testTimeout, m.period)
	require.Equal(t, []string{stopCursor}, b.cursorNames("orders"))
	require.Equal(t, Foreign, topicOf(m.Last(), "orders").State)
}

func TestASlowMirrorRepeatsAWithdrawalThatTheTargetIgnores(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("other", 1)
	rollBackSource(a, b, "orders")
	slow := &session{Mirror: newMirror(a, b)}
	outdated, err := slow.inspect(ctx, "")
	require.NoError(t, err)
	a.produce("orders", 2)
	b.deleteTopic("orders")
	mirrorOnce(a, b)
	a.expire("orders")
	a.produce("orders", 1)

	raiseVersion := sync.OnceFunc(func() {
		_, err := a.Topic("other").Cursor("billing").Rewind(ctx, 1)
		require.NoError(t, err)
		mirrorOnce(a, b)
	})
	changes := 0
	beforeRemoval := func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, call grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		if method == nodev1.Mirror_ChangeCopies_FullMethodName {
			changes++
			if changes > 1 { // the first change stores the stop
				raiseVersion()
			}
		}
		return call(ctx, method, req, reply, conn, opts...)
	}
	redial(&slow.target, grpc.WithUnaryInterceptor(beforeRemoval))

	_, err = slow.storeStops(ctx, outdated)
	require.NoError(t, err)
	require.Empty(t, mirrorOnce(a, b).Problems)
}
