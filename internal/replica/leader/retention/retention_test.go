package retention

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// fakeLog is a log with one record per second.
type fakeLog struct {
	lowest       uint64
	stamps       []time.Time
	expiredCalls int
	err          error
}

func (s *fakeLog) Lowest() uint64 { return s.lowest }

func (s *fakeLog) Expired(cutoff, future int64, prev commitlog.Expiry) (commitlog.Expiry, error) {
	s.expiredCalls++
	now := prev
	for i := now.Scanned; i < uint64(len(s.stamps)); i++ {
		switch ts := s.stamps[i].UnixNano(); {
		case ts > future:
		case ts >= cutoff:
			return now, s.err
		default:
			now.Below = i + 1
		}
		now.Scanned = i + 1
	}
	return now, s.err
}

func newFakeLog(from time.Time, n int) *fakeLog {
	s := &fakeLog{}
	for i := range n {
		s.stamps = append(s.stamps, from.Add(time.Duration(i)*time.Second))
	}
	return s
}

func TestPolicy(t *testing.T) {
	t0 := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	for name, tc := range map[string]struct {
		retain       Limits
		now          time.Duration // since t0
		clock        bool
		lowest       uint64 // the lowest position before the decision
		want         record.Position
		expiredCalls int
	}{
		"no limits":                  {Limits{}, time.Hour, true, 3, 3, 0},
		"by age":                     {Limits{Age: 30 * time.Second}, 100 * time.Second, true, 0, 70, 1},
		"by age, all old":            {Limits{Age: 30 * time.Second}, time.Hour, true, 0, 100, 1},
		"by age, none old":           {Limits{Age: time.Hour}, 100 * time.Second, true, 0, 0, 1},
		"by age, the clock is wrong": {Limits{Age: 30 * time.Second}, time.Hour, false, 0, 0, 0},
		"by age, already deleted":    {Limits{Age: 50 * time.Second}, 100 * time.Second, true, 80, 80, 1},
	} {
		t.Run(name, func(t *testing.T) {
			log := newFakeLog(t0, 100)
			log.lowest = tc.lowest
			p := Policy{Limits: tc.retain}
			got, err := p.Decide(log, t0.Add(tc.now), tc.clock)
			require.NoError(t, err)
			require.Equal(t, tc.want, got)
			require.Equal(t, tc.expiredCalls, log.expiredCalls)
		})
	}
}

// Age moves the lowest position in steps, not with every record. It keeps doing so after the clock goes back.
func TestAgeMovesInSteps(t *testing.T) {
	t0 := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	log := newFakeLog(t0, 10_000)
	p := Policy{Limits: Limits{Age: 1000 * time.Second}}
	moves := 0
	for at := 1000 * time.Second; at < 2000*time.Second; at += time.Second {
		lowest, err := p.Decide(log, t0.Add(at), true)
		require.NoError(t, err)
		if uint64(lowest) > log.lowest {
			log.lowest = uint64(lowest)
			moves++
		}
	}
	require.InDelta(t, 100, moves, 2)
	require.InDelta(t, 1000, log.lowest, 12)
	p.lastAgeStep = p.lastAgeStep.Add(time.Hour)
	lowest, err := p.Decide(log, t0.Add(2020*time.Second), true)
	require.NoError(t, err)
	require.Greater(t, uint64(lowest), log.lowest)
}

func TestPolicyReportsACorruptIndex(t *testing.T) {
	t0 := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	log := newFakeLog(t0, 100)
	log.err = errors.New("damaged")
	p := Policy{Limits: Limits{Age: 24 * time.Hour}}
	lowest, err := p.Decide(log, t0.Add(100*time.Second), true)
	require.ErrorIs(t, err, log.err)
	require.Zero(t, lowest)
}

// When the leader's clock jumps forward and back, the policy neither removes nor keeps more records than it
// must.
func TestPolicyWhenTheClockJumps(t *testing.T) {
	t0 := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	log := newFakeLog(t0, 100)
	for i := 40; i < 60; i++ { // a year ahead for a while
		log.stamps[i] = log.stamps[i].Add(365 * 24 * time.Hour)
	}
	p := Policy{Limits: Limits{Age: 30 * time.Second}}
	decide := func(after time.Duration, clock bool) uint64 {
		lowest, err := p.Decide(log, t0.Add(after), clock)
		require.NoError(t, err)
		return uint64(lowest)
	}
	require.Equal(t, uint64(0), decide(365*24*time.Hour, false), "no record expires while the clock is ahead and not trusted")
	require.Equal(t, uint64(40), decide(80*time.Second, true), "records with future timestamps stay while the next records do")
	require.Equal(t, uint64(70), decide(100*time.Second, true), "records with future timestamps expire with the next records")
	require.Zero(t, decide(365*24*time.Hour, false), "no record expires when the clock is ahead again")
}

func TestPaceOfSweeping(t *testing.T) {
	var s SweepPacer
	now := time.Unix(100, 0)
	require.Equal(t, 1, s.Due(now, 0), "a sweep is due without waiting segments, for the offset files")
	now = now.Add(time.Minute)
	require.Equal(t, 1, s.Due(now, 1))
	require.Zero(t, s.Due(now.Add(SweepPeriod), 5))
	require.Zero(t, s.Due(now.Add(removalInterval-1), 5))
	require.Equal(t, 1, s.Due(now.Add(removalInterval), 5))
	now = now.Add(removalInterval + SweepPeriod)
	require.Equal(t, 1, s.Due(now, sweepBacklog+1))
	require.Equal(t, 10, s.Due(now, 10*sweepBacklog+1))
	// However fast the log grows, the backlog is bounded by its rate of growth.
	for _, each := range []int{1, 10, 100} { // new segments per period
		waiting := 0
		for range 1000 {
			waiting += each
			now = now.Add(SweepPeriod)
			waiting -= min(waiting, s.Due(now, waiting))
		}
		require.LessOrEqual(t, waiting, sweepBacklog*(each+1))
	}
}
