package dispatch_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// withTwoReaders gives a the first of four records in two partitions, and so the turn.
func withTwoReaders(t *testing.T, test func(t *testing.T, a, b *allReader)) {
	withAllReader(t, func(t *testing.T, a *allReader) {
		a.growTo(2)
		for i := range 4 {
			a.add(i%2, 1)
		}
		require.Equal(t, "orders@0", a.read())
		test(t, a, &allReader{leader: a.leader})
	})
}

func (r *allReader) holdAll(done string, patience time.Duration) *dispatch.Hold {
	h, err := r.d.TakeOver(r.ctx, alice, whole(billing), done, patience)
	require.NoError(r.t, err)
	return h
}

// D8
func TestAStandbyWaitsWhileTheReaderGoesOn(t *testing.T) {
	withTwoReaders(t, func(t *testing.T, a, b *allReader) {
		require.True(t, b.take(0, time.Second).IsStandby)
		require.Empty(t, b.done)
		require.Equal(t, []string{"orders@0"}, recordsOf((&allReader{leader: a.leader}).take(0, 0)), "a look waits for nobody")
		standby := start(func() dispatch.Step { return b.take(0, 5*time.Minute) })
		require.Equal(t, 1, a.d.Activity(a.state(billing)).Standbys)
		for _, want := range []string{"orders:1@0", "orders@1", "orders:1@1", ""} {
			advance(25 * time.Second)
			require.Equal(t, want, a.read())
		}
		a.add(0, 1)
		require.Equal(t, "orders@2", a.read(), "an idle reader keeps its turn between two calls")
		require.Empty(t, a.read())
		require.Empty(t, standby)
		a.add(1, 1)
		began := time.Now()
		require.Equal(t, []string{"orders:1@2"}, recordsOf(<-standby))
		require.Equal(t, 500*time.Millisecond, time.Since(began))
	})
}

// D8
func TestTheEndsOfATurn(t *testing.T) {
	for name, tc := range map[string]struct {
		end      func(a *allReader)
		patience time.Duration
		after    time.Duration
		want     string
	}{
		"a commit": {end: func(a *allReader) { require.NoError(a.t, a.d.Commit(a.ctx, whole(billing), a.done)) }, want: "orders:1@0"},
		"an output": {end: func(a *allReader) {
			done, _ := record.ParseToken("done", a.done)
			_, err := a.output(done)
			require.NoError(a.t, err)
		}, want: "orders:1@0"},
		"a crash":                     {end: func(*allReader) {}, after: 30 * time.Second, want: "orders@0"},
		"the patience of the standby": {end: func(*allReader) {}, patience: 2 * time.Second, after: 2 * time.Second, want: "orders@0"},
		"not the commit of an earlier token": {end: func(a *allReader) {
			earlier := a.done
			a.read()
			a.read()
			require.NoError(a.t, a.d.Commit(a.ctx, whole(billing), earlier))
		}, after: 30 * time.Second, want: "orders@1"},
		"a stop with a record unhandled": {end: func(a *allReader) {
			handled := a.done
			a.read()
			require.NoError(a.t, a.d.Commit(a.ctx, whole(billing), handled))
		}, after: 2 * time.Second, want: "orders:1@0"},
	} {
		t.Run(name, func(t *testing.T) {
			withTwoReaders(t, func(t *testing.T, a, b *allReader) {
				began := time.Now()
				standby := start(func() dispatch.Step {
					s, err := b.d.Next(b.ctx, alice, dispatch.CursorAsk{CursorScope: whole(billing), Wait: time.Minute, Patience: tc.patience})
					require.NoError(t, err)
					return s
				})
				tc.end(a)
				require.Equal(t, []string{tc.want}, recordsOf(<-standby))
				require.Equal(t, tc.after, time.Since(began))
				require.True(t, a.take(0, 0).IsStandby, "the former reader waits in turn, and is not fenced")
			})
		})
	}
}

func TestAReaderThatLeavesItsWaitFreesTheTurn(t *testing.T) {
	withTwoReaders(t, func(t *testing.T, a, b *allReader) {
		a.take(9, 0)
		ctx, cancel := context.WithCancel(a.ctx)
		ended := start(func() error {
			_, err := a.d.Next(ctx, alice, askAll(billing, a.done, 5*time.Minute))
			return err
		})
		cancel()
		require.ErrorIs(t, <-ended, context.Canceled)
		a.add(1, 1)
		began := time.Now()
		require.Equal(t, "orders:1@2", b.read())
		require.Equal(t, 500*time.Millisecond, time.Since(began))
	})
}

// D8
func TestCallsAndStreamsWaitForEachOther(t *testing.T) {
	withTwoReaders(t, func(t *testing.T, a, b *allReader) {
		stream := start(func() *dispatch.Hold { return b.holdAll("", dispatch.Forever) })
		a.take(9, 0)
		require.Empty(t, stream)
		require.Empty(t, a.take(9, 0).Records)
		h := <-stream
		require.Equal(t, []record.Offset{2, 2}, a.committed(), "the takeover keeps the commit in the background")
		a.requireRefused(machine.Moved, a.readErr())

		a.done = ""
		a.add(1, 1)
		poller := start(a.read)
		advance(45 * time.Second)
		require.Empty(t, poller)
		h.Release()
		require.Equal(t, "orders:1@2", <-poller)
	})
}

func TestAStreamGoesOnAfterItsCallersToken(t *testing.T) {
	withTwoReaders(t, func(t *testing.T, a, _ *allReader) {
		began := time.Now()
		h := a.holdAll(a.done, dispatch.Forever)
		defer h.Release()
		require.Zero(t, time.Since(began))
		records, err := a.topics.Records.NewCursorReader(h.Cursor, h.Start).ReadRecords(9, 1<<20)
		require.NoError(t, err)
		require.Len(t, records, 3)
		require.Equal(t, []record.Offset{0, 0}, a.committed(), "a stream never commits")
	})
}

func TestAStreamOutlastsAGrowthButNoRewind(t *testing.T) {
	withAllReader(t, func(t *testing.T, r *allReader) {
		h := r.holdAll("", dispatch.Forever)
		defer h.Release()
		ended := start(func() error { return h.Wait(r.ctx) })
		r.growTo(3)
		advance(time.Minute)
		require.Empty(t, ended)
		require.NoError(t, r.change(record.Consumer{Topic: "orders:2", Name: billing.Name}, dispatch.Change{Op: entry.Rewind}))
		r.requireRefused(machine.Moved, <-ended)
	})
}
