package mirror

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

// snapshot copies the site's disk, and returns a function that starts the site on that copy.
func (s *site) snapshot() (restore func()) {
	s.t.Helper()
	node, saved := s.cluster.Nodes()[0], s.t.TempDir()
	dir := node.Config().DataDir
	require.NoError(s.t, node.Kill())
	require.NoError(s.t, os.CopyFS(saved, os.DirFS(dir)))
	s.restart()
	return func() {
		require.NoError(s.t, node.Kill())
		require.NoError(s.t, os.RemoveAll(dir))
		require.NoError(s.t, os.CopyFS(dir, os.DirFS(saved)))
		s.restart()
	}
}

func TestACopyStaysStoppedIfItsSourceGoesBackAndGrowsAgain(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("orders", 3)
	a.produce("quiet", 1)
	restore := a.snapshot()
	a.produce("orders", 3)
	a.produce("young", 2)
	mirrorOnce(a, b)
	restore()
	require.Equal(t, 2, mirrorOnce(a, b).Stopped)

	a.produce("orders", 4)
	a.produce("young", 3) // it has the id of the lost topic
	a.produce("quiet", 1)
	s := mirrorOnce(a, b)
	for name, want := range map[string]int{"orders": 6, "young": 2} {
		require.Equal(t, Foreign, topicOf(s, name).State, name)
		require.Contains(t, topicOf(s, name).Problem, "restored")
		kept, err := b.records(name)
		require.NoError(t, err)
		require.Len(t, kept, want)
	}
	require.NoError(t, checkEqual(a, b, "quiet"))
	_, err := newMirror(a, b).Promote(ctx, "", false)
	require.ErrorIs(t, err, ErrIncomplete)
}

func TestACopyWithoutRecordsNoticesThatItsSourceWentBack(t *testing.T) {
	_, a, b := twoSites(t)
	a.produce("orders", 1)
	restore := a.snapshot()
	a.produce("orders", 2)
	mirrorOnce(a, b)
	b.expire("orders")
	restore()
	a.produce("orders", 3)
	require.Equal(t, Foreign, topicOf(mirrorOnce(a, b), "orders").State)
}

// A stream brings a new topic before any survey has compared it.
func TestAStreamDoesNotContinueACopyUnderAReusedID(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("quiet", 1)
	restore := a.snapshot()
	a.produce("young", 1)
	mirrorOnce(a, b)
	restore()
	s := &session{Mirror: newMirror(a, b), task: &task{}}
	require.NoError(t, s.survey(ctx))
	stream, err := s.openStream(ctx)
	require.NoError(t, err)
	a.produce("young", 2)
	resp, err := stream.Recv()
	require.NoError(t, err)
	require.ErrorIs(t, s.write(ctx, resp, inbox{}), errReplan)
}

func TestConsumersAreCopiedAfterTheSourceGoesBack(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("orders", 3)
	_, err := a.Topic("orders").Cursor("billing").Rewind(ctx, 1)
	require.NoError(t, err)
	restore := a.snapshot()
	a.produce("orders", 50)
	_, err = a.Topic("orders").Cursor("billing").Rewind(ctx, 40)
	require.NoError(t, err)
	mirrorOnce(a, b)
	restore()
	_, err = b.Topic("orders").Delete(ctx)
	require.NoError(t, err)
	_, err = newMirror(a, b).Promote(ctx, "", false)
	require.NoError(t, err)
	cursor, err := b.Topic("orders").Cursor("billing").Describe(ctx)
	require.NoError(t, err)
	require.EqualValues(t, 1, cursor.GetNext())
}

func TestMirroringBackDetectsDifferentRecordsAtTheSameOffsets(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("orders", 1)
	restore := a.snapshot()
	a.produce("orders", 2)
	mirrorOnce(a, b)
	forcePromote(a, b)
	restore()
	a.produce("orders", 2)
	require.ErrorContains(t, newMirror(b, a).Follow(ctx), `topic "orders": the record at offset 2`)
}

func TestADeletedTopicShowsItsLastCopiedAndLastSeenOffsets(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("orders", 2)
	mirrorOnce(a, b)
	a.produceAndExpire("orders")
	mirrorOnce(a, b)
	_, err := a.Topic("orders").Delete(ctx)
	require.NoError(t, err)
	require.Equal(t, TopicStatus{Name: "orders", State: Deleted, LastCopied: new(uint64(1)), LastSeen: new(uint64(4))}, topicOf(mirrorOnce(a, b), "orders"))
}

// A lagging mirror copies a consumer only after it has copied the records that the consumer has read. Meanwhile the
// source may lose both the records and the consumer's progress.
func TestConsumersThatTheSourceHasLostAreNotAwaited(t *testing.T) {
	for name, tc := range map[string]struct{ orders, others int }{ // the records after the restore
		"the topic stays shorter":      {orders: 1},
		"the topic regains its length": {orders: 20},
		"the version is higher again":  {orders: 20, others: 40},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, a, b := twoSites(t)
			moveCursor := func(to uint64) {
				_, err := a.Topic("orders").Cursor("billing").Rewind(ctx, to)
				require.NoError(t, err)
			}
			a.produce("orders", 3)
			moveCursor(1)
			mirrorOnce(a, b)
			restore := a.snapshot()
			a.produce("orders", 20)
			moveCursor(23)
			s := &session{Mirror: newMirror(a, b), task: &task{}}
			require.NoError(t, s.survey(ctx))

			restore()
			moveCursor(2)
			a.produce("other", tc.others)
			a.produce("orders", 1)
			require.NoError(t, s.survey(ctx))
			a.produce("orders", tc.orders-1)
			stream, err := s.openStream(ctx)
			require.NoError(t, err)
			for s.records.Load() < uint64(tc.orders+tc.others) {
				resp, err := stream.Recv()
				require.NoError(t, err)
				require.NoError(t, s.write(ctx, resp, inbox{}))
			}
			a.produce("orders", 1) // a busy source is always ahead
			require.NoError(t, s.survey(ctx))

			forcePromote(a, b)
			cursor, err := b.Topic("orders").Cursor("billing").Describe(ctx)
			require.NoError(t, err)
			require.EqualValues(t, 2, cursor.GetNext())
		})
	}
}
