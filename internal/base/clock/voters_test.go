package clock_test

import (
	"context"
	"errors"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/clock"
	"github.com/logd-io/logd/internal/testutil"
)

const (
	// down is the skew of a node that does not respond.
	down    = time.Duration(math.MinInt64)
	latency = 100 * time.Millisecond
)

// leader is the first of the voters "a", "b" and so on.
type leader struct {
	*clock.Guard
	skews atomic.Pointer[[]time.Duration]
	asked atomic.Int64
	log   testutil.Log
}

func withVoters(t *testing.T, skews []time.Duration, f func(*testing.T, *leader)) {
	testutil.Bubble(t, func(t *testing.T) {
		l := new(leader)
		l.set(skews...)
		l.Guard = clock.New(clock.Config{
			ID: "a", Ask: l.ask, Logger: hclog.New(&hclog.LoggerOptions{Output: &l.log}),
			Wall: func() time.Time { return time.Now().Add((*l.skews.Load())[0]) },
			Save: func(clock.History) error { return nil },
		})
		defer run(l.Guard)()
		l.SetCluster([]string{"a", "b", "c", "d", "e"}[:len(skews)], true)
		f(t, l)
	})
}

func (l *leader) set(skews ...time.Duration) { l.skews.Store(&skews) }

func (l *leader) ask(_ context.Context, id string) (time.Time, error) {
	l.asked.Add(1)
	time.Sleep(latency)
	skew := (*l.skews.Load())[id[0]-'a']
	if skew == down {
		return time.Time{}, errors.New("connection refused")
	}
	return time.Now().Add(skew), nil
}

// offsets is a clock.Time, relative to the true time.
type offsets struct {
	now, stamp time.Duration
	isInDoubt  bool
}

func offsetsOf(t clock.Time) offsets {
	return offsets{time.Until(t.Now), time.Until(t.Stamp), t.IsInDoubt}
}

func TestTheMajorityHasTheTime(t *testing.T) {
	type skews = []time.Duration
	for name, tc := range map[string]struct {
		skews skews
		want  offsets
		waits time.Duration
	}{
		"all agree":              {skews{0, 0, 0}, offsets{}, latency},
		"within a minute":        {skews{0, time.Minute, down}, offsets{}, latency},
		"this node is ahead":     {skews{year, 0, 0}, offsets{}, latency},
		"this node is behind":    {skews{-year, 0, 0}, offsets{}, latency},
		"another is ahead":       {skews{0, year, 0}, offsets{}, latency},
		"two of five are wrong":  {skews{year, year, 0, 0, 0}, offsets{}, latency},
		"a wrong majority":       {skews{0, day, day}, offsets{day, day, false}, latency},
		"all differ":             {skews{0, day, -day}, offsets{0, 0, true}, latency},
		"half of four":           {skews{0, 0, day, day}, offsets{0, 0, true}, latency},
		"behind the only other":  {skews{-day, 0, down}, offsets{-day, 0, true}, 2 * time.Second},
		"the only other is fast": {skews{0, day, down}, offsets{0, day, true}, 2 * time.Second},
		"nobody responds":        {skews{0, down, down}, offsets{0, 0, true}, 2 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withVoters(t, tc.skews, func(t *testing.T, l *leader) {
				began := time.Now()
				require.True(t, l.Read().IsInDoubt)
				require.Equal(t, tc.want, offsetsOf(l.Await()))
				l.Await()
				require.Equal(t, tc.waits, time.Since(began))
			})
		})
	}
}

func TestTheMajoritysTimeOutlastsAVoter(t *testing.T) {
	withVoters(t, []time.Duration{35 * day, 0, 0}, func(t *testing.T, l *leader) {
		time.Sleep(5 * time.Second)
		require.Equal(t, 35*day, l.Skew())
		require.Contains(t, l.Status(0), "35d ahead of the majority")
		require.Contains(t, l.log.String(), "differs from the majority's")
		l.set(35*day, 0, down)
		time.Sleep(10 * time.Minute)
		require.Equal(t, offsets{0, 35 * day, true}, offsetsOf(l.Await()))
		require.Contains(t, l.Status(0), "b: -840h0m0s, c: unknown")
	})
}

func TestItsHistoryDecidesBetweenTwoClocks(t *testing.T) {
	for _, skews := range [][]time.Duration{{35 * day, 0, down}, {-35 * day, 0, down}, {0, 35 * day, down}, {0, -35 * day, down}} {
		withVoters(t, []time.Duration{0, down, down}, func(t *testing.T, l *leader) {
			l.set(skews...)
			time.Sleep(5 * time.Second)
			got := offsetsOf(l.Await())
			require.Zero(t, got.now, skews)
			require.True(t, got.isInDoubt)
			require.Equal(t, skews[0] != 0, strings.Contains(l.log.String(), "clock differs"), skews)
		})
	}
}

func TestAJumpNeedsNewReadings(t *testing.T) {
	withVoters(t, []time.Duration{0, 0, 0}, func(t *testing.T, l *leader) {
		time.Sleep(5 * time.Second)
		l.set(day, day, day) // as after a suspension
		require.Equal(t, offsets{0, day, true}, offsetsOf(l.Read()))
		require.Equal(t, offsets{day, day, false}, offsetsOf(l.Await()))
		l.set(-year, day, day)
		require.Equal(t, offsets{day, day, true}, offsetsOf(l.Read()))
		require.Equal(t, offsets{day, day, false}, offsetsOf(l.Await()))
	})
}

func TestOnlyPromptReadingsOfVotersCount(t *testing.T) {
	withVoters(t, []time.Duration{0, down, down}, func(t *testing.T, l *leader) {
		now := time.Now()
		l.Note("a", now, now, now)
		l.Note("e", now, now, now)
		l.Note("b", now, now.Add(-time.Minute), now)
		require.True(t, l.Read().IsInDoubt)
		l.Note("b", now, now, now)
		require.False(t, l.Read().IsInDoubt)
	})
}

func TestAgreeingClocksAreReadEachMinute(t *testing.T) {
	withVoters(t, []time.Duration{0, 0, down}, func(t *testing.T, l *leader) {
		for range 630 {
			time.Sleep(time.Second)
			require.False(t, l.Read().IsInDoubt)
		}
		require.EqualValues(t, 2*11, l.asked.Load())
	})
}
