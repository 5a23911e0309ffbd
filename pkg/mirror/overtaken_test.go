package mirror

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// openSession returns a mirror that has surveyed the sites, and its stream.
func openSession(ctx context.Context, a, b *site) (*session, nodev1.Mirror_ReadPagesClient) {
	a.t.Helper()
	s := &session{Mirror: newMirror(a, b), task: &task{}}
	require.NoError(a.t, s.survey(ctx))
	stream, err := s.openStream(ctx)
	require.NoError(a.t, err)
	return s, stream
}

// bufferRecords produces n records to "orders", and lets a mirror read them. The returned function makes that mirror
// write them without another survey.
func bufferRecords(ctx context.Context, a, b *site, n int) (flush func()) {
	a.t.Helper()
	s, stream := openSession(ctx, a, b)
	a.produce("orders", n)
	all := new(nodev1.ReadResponse)
	for len(all.GetBatches()) < n {
		resp, err := stream.Recv()
		require.NoError(a.t, err)
		all.Batches = append(all.Batches, resp.GetBatches()...)
	}
	return func() { require.NoError(a.t, s.write(ctx, all, inbox{})) }
}

// overtakeStop leaves a copy of "orders" with five records and a stop (see stopCursor) at offset 3. The source has lost
// all records but the first. The returned function restores them.
func overtakeStop(ctx context.Context, a, b *site) (restoreNewest func()) {
	a.t.Helper()
	restoreOlder := copyThree(a, b, "orders")
	flush := bufferRecords(ctx, a, b, 2)
	restoreNewest = a.snapshot()
	restoreOlder()
	require.Equal(a.t, 1, mirrorOnce(a, b).Stopped)
	flush()
	return restoreNewest
}

func TestAStopOutlastsTheBufferedRecordsOfASecondMirror(t *testing.T) {
	for name, overtake := range map[string]func(context.Context, *site, *site){
		"read before the restore": func(ctx context.Context, a, b *site) {
			overtakeStop(ctx, a, b)
			a.produce("orders", 4)
			a.expire("orders")
			a.produce("orders", 1)
		},
		"read after the restore": func(ctx context.Context, a, b *site) { // so the last records are equal
			a.produce("orders", 1)
			mirrorOnce(a, b)
			restore := a.snapshot()
			flushLost := bufferRecords(ctx, a, b, 2)
			restore()
			flush := bufferRecords(ctx, a, b, 4)
			flushLost()
			require.Equal(a.t, 1, mirrorOnce(a, b).Stopped)
			flush()
		},
	} {
		t.Run(name+"/following", func(t *testing.T) {
			ctx, a, b := twoSites(t)
			overtake(ctx, a, b)
			require.Equal(t, Foreign, topicOf(mirrorOnce(a, b), "orders").State)
			_, err := newMirror(a, b).Promote(ctx, "", false)
			require.ErrorIs(t, err, ErrIncomplete)
		})
		t.Run(name+"/promoted", func(t *testing.T) {
			ctx, a, b := twoSites(t)
			overtake(ctx, a, b)
			forcePromote(a, b)
			s, err := newMirror(a, b).Seal(ctx)
			require.NoError(t, err)
			require.Equal(t, 1, s.Stopped)
			require.ErrorContains(t, newMirror(b, a).run(ctx, &task{isCatchUp: true}), "is not from the source")
		})
	}
}

func TestMirrorRemovesItsStopWhenTheSourceRegainsItsLostRecords(t *testing.T) {
	ctx, a, b := twoSites(t)
	overtakeStop(ctx, a, b)()
	require.Empty(t, mirrorOnce(a, b).Problems)
	require.Empty(t, b.cursorNames("orders"))
}

func TestAVoidStopIsRemovedBeforeTheCopyGrows(t *testing.T) {
	ctx, a, b := twoSites(t)
	stopReversibly(a, b)()
	a.produce("orders", 1) // the mirror does not copy consumers while it has a backlog
	openSession(ctx, a, b)
	require.Empty(t, b.cursorNames("orders"))
}
