package wait_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/testutil"
)

// script runs rounds that the test releases one by one.
type script struct {
	began   chan int      // receives the number of calls in each round when it begins
	release chan struct{} // each value lets one round end
	n       int           // rounds begun
}

func newScript() *script { return &script{began: make(chan int, 16), release: make(chan struct{})} }

func (s *script) run(ctx context.Context, calls int) (int, error) {
	s.n++
	n := s.n
	s.began <- calls
	select {
	case <-s.release:
		return n, nil
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
}

// A call never gets the response of a round that had begun before it. Calls that arrive during a round
// share the next one.
func TestCallsShareTheRoundThatHasNotBegun(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		s := newScript()
		g := wait.NewRounds(s.run)
		defer g.Close()
		responses := make(chan int, 16)
		call := func() {
			n, err := g.Do(context.Background())
			require.NoError(t, err)
			responses <- n
		}
		go call()
		require.Equal(t, 1, <-s.began)
		for range 10 {
			go call()
		}
		synctest.Wait() // all ten wait
		s.release <- struct{}{}
		require.Equal(t, 1, <-responses)
		require.Equal(t, 10, <-s.began)
		synctest.Wait()
		require.Empty(t, responses)
		s.release <- struct{}{}
		for range 10 {
			require.Equal(t, 2, <-responses)
		}
		go call()
		require.Equal(t, 1, <-s.began)
		s.release <- struct{}{}
		require.Equal(t, 3, <-responses)
	})
}

// A round ends when all of its calls have given up, and not before.
func TestARoundEndsWhenAllItsCallsGiveUp(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		s := newScript()
		g := wait.NewRounds(s.run)
		defer g.Close()
		gone := errors.New("gone")
		ended := make(chan error, 16)
		call := func() context.CancelCauseFunc {
			ctx, cancel := context.WithCancelCause(context.Background())
			go func() {
				_, err := g.Do(ctx)
				ended <- err
			}()
			synctest.Wait()
			return cancel
		}
		first := call()
		<-s.began
		second, third := call(), call()
		second(gone)
		require.ErrorIs(t, <-ended, gone)
		first(gone) // the only call of the round in flight, which ends
		require.ErrorIs(t, <-ended, gone)
		require.Equal(t, 1, <-s.began, "the second round is for the third call only")
		s.release <- struct{}{}
		require.NoError(t, <-ended)
		third(nil)

		// A round whose calls all give up before it begins does not run, and no later call joins it.
		fourth := call()
		<-s.began
		fifth := call()
		fifth(gone)
		require.ErrorIs(t, <-ended, gone)
		call()
		fourth(gone)
		require.ErrorIs(t, <-ended, gone)
		require.Equal(t, 1, <-s.began)
		s.release <- struct{}{}
		require.NoError(t, <-ended)
	})
}

func TestCloseEndsAllCalls(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		s := newScript()
		g := wait.NewRounds(s.run)
		ended := make(chan error, 2)
		for range 2 {
			go func() {
				_, err := g.Do(context.Background())
				ended <- err
			}()
			synctest.Wait()
		}
		g.Close()
		g.Close()
		for range 2 {
			require.ErrorIs(t, <-ended, wait.ErrClosed)
		}
		_, err := g.Do(context.Background())
		require.ErrorIs(t, err, wait.ErrClosed)
	})
}
