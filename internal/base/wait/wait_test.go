package wait_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/testutil"
)

func TestSleepReturnsTheCause(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		began := time.Now()
		require.NoError(t, wait.Sleep(t.Context(), time.Minute))
		require.Equal(t, time.Minute, time.Since(began))

		reason := errors.New("enough")
		ctx, cancel := context.WithCancelCause(t.Context())
		time.AfterFunc(time.Second, func() { cancel(reason) })
		require.ErrorIs(t, wait.Sleep(ctx, time.Minute), reason)
		require.Equal(t, time.Minute+time.Second, time.Since(began))
	})
}

func TestForTakesATokenOrReturnsTheCause(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	c := make(chan struct{}, 1)
	wait.Wake(c)
	require.NoError(t, wait.For(ctx, c))

	reason := errors.New("enough")
	cancel(reason)
	require.ErrorIs(t, wait.For(ctx, c), reason)
}

func TestWakeLeavesOneToken(t *testing.T) {
	c := make(chan struct{}, 1)
	wait.Wake(c)
	wait.Wake(c)
	require.Len(t, c, 1)
}

func TestSignalWakesOnlyEarlierWaiters(t *testing.T) {
	var s wait.Signal
	s.Fire()
	first, second := s.Next(), s.Next()
	require.False(t, wait.IsClosed(first))
	s.Fire()
	require.True(t, wait.IsClosed(first))
	require.True(t, wait.IsClosed(second))
	require.False(t, wait.IsClosed(s.Next()))
}

func TestPollEndsWithItsCheckOrItsContext(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		began, checks := time.Now(), 0
		require.NoError(t, wait.Poll(t.Context(), time.Second, func() (bool, error) { checks++; return checks == 3, nil }))
		require.Equal(t, 2*time.Second, time.Since(began))

		reason := errors.New("enough")
		require.ErrorIs(t, wait.Poll(t.Context(), time.Second, func() (bool, error) { return false, reason }), reason)
		ctx, cancel := context.WithTimeoutCause(t.Context(), time.Minute, reason)
		defer cancel()
		require.ErrorIs(t, wait.Poll(ctx, time.Second, func() (bool, error) { return false, nil }), reason)
	})
}
