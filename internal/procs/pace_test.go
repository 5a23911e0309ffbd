package procs

import (
	"context"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wait"
)

// server is a process in virtual time, whose load a test chooses. It is its own cpuClock.
type server struct {
	cpu    atomic.Int64  // ns
	span   atomic.Int64  // ns between two rings; 0: the clock does not ring
	waits  atomic.Uint64 // long waits for a processor
	rings  chan os.Signal
	hasOne atomic.Bool // it runs on one processor
}

func (s *server) used() time.Duration { return time.Duration(s.cpu.Load()) }

func (s *server) ringEvery(span time.Duration) (<-chan os.Signal, func()) {
	s.span.Store(int64(span))
	return s.rings, func() { s.span.Store(0) }
}

// work uses that many CPUs for d.
func (s *server) work(load float64, d time.Duration) {
	step := int64(load * float64(time.Millisecond))
	for range d / time.Millisecond {
		time.Sleep(time.Millisecond)
		if used, span := s.cpu.Add(step), s.span.Load(); span > 0 && used%span < step {
			s.ring()
		}
	}
	synctest.Wait()
}

func (s *server) ring() {
	select {
	case s.rings <- os.Interrupt:
	default:
	}
	synctest.Wait()
}

// withLightServer runs f on a paced server that has gone down to one processor.
func withLightServer(t *testing.T, f func(t *testing.T, s *server)) {
	testutil.Bubble(t, func(t *testing.T) {
		s := &server{rings: make(chan os.Signal, 1)}
		ctx, cancel := context.WithCancel(t.Context())
		var pacing sync.WaitGroup
		p := pacer{clock: s, longWaits: s.waits.Load, useOne: func() { s.hasOne.Store(true) }, useAll: func() { s.hasOne.Store(false) }}
		pacing.Go(func() { p.run(ctx) })
		defer pacing.Wait()
		defer cancel()
		s.work(0.01, time.Second)
		require.False(t, s.hasOne.Load(), "a server starts with all processors")
		require.NoError(t, wait.Sleep(ctx, time.Minute))
		require.True(t, s.hasOne.Load())
		f(t, s)
		cancel()
		pacing.Wait()
		require.False(t, s.hasOne.Load(), "the pacer leaves all processors behind")
		require.Zero(t, s.span.Load())
	})
}

func TestASuddenLoadGetsAllProcessorsAtOnce(t *testing.T) {
	withLightServer(t, func(t *testing.T, s *server) {
		s.work(1, 2*busySpan)
		require.False(t, s.hasOne.Load())
	})
}

func TestAModerateLoadChangesNothing(t *testing.T) {
	const moderate = (lightLoad + busyLoad) / 2
	withLightServer(t, func(t *testing.T, s *server) {
		for _, hasOne := range []bool{true, false} {
			for range 100 {
				s.work(moderate, 100*time.Millisecond)
				require.Equal(t, hasOne, s.hasOne.Load())
			}
			s.work(1, time.Second)
		}
	})
}

func TestAShortPauseKeepsAllProcessors(t *testing.T) {
	withLightServer(t, func(t *testing.T, s *server) {
		for range 10 {
			s.work(1, period)
			s.work(0, period)
			require.False(t, s.hasOne.Load())
		}
		s.work(0, lightPeriods*period)
		require.True(t, s.hasOne.Load())
	})
}

func TestTwoRingsInAMomentAreNoLoad(t *testing.T) {
	withLightServer(t, func(t *testing.T, s *server) {
		s.cpu.Add(int64(busySpan))
		s.ring()
		s.cpu.Add(int64(time.Microsecond))
		s.ring()
		require.True(t, s.hasOne.Load())
	})
}

func TestAServerWhoseGoroutinesWaitGetsAllProcessors(t *testing.T) {
	withLightServer(t, func(t *testing.T, s *server) {
		for range 100 {
			s.waits.Add(1)
			s.work(0.2, 200*time.Millisecond)
			require.False(t, s.hasOne.Load())
		}
		s.work(0.2, (lightPeriods+1)*period)
		require.True(t, s.hasOne.Load())
	})
}
