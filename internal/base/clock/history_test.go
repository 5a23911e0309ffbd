package clock_test

import (
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/clock"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
)

const (
	day  = 24 * time.Hour
	year = 365 * day
)

// server is the only voter. The bubble's time is the true one.
type server struct {
	*clock.Guard
	skew   atomic.Int64
	saved  atomic.Pointer[clock.History]
	isFull atomic.Bool
	log    testutil.Log
	stop   func()
}

func withServer(t *testing.T, f func(*testing.T, *server)) {
	testutil.Bubble(t, func(t *testing.T) {
		s := new(server)
		s.saved.Store(new(clock.History))
		s.start()
		defer func() { s.stop() }()
		f(t, s)
	})
}

// run starts g, and returns the function that stops it.
func run(g *clock.Guard) func() {
	stop := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() { g.Run(stop) })
	synctest.Wait()
	return sync.OnceFunc(func() {
		close(stop)
		wg.Wait()
	})
}

func (s *server) start() {
	s.Guard = clock.New(clock.Config{
		ID: "a", History: *s.saved.Load(), Logger: hclog.New(&hclog.LoggerOptions{Output: &s.log}),
		Wall: func() time.Time { return time.Now().Add(time.Duration(s.skew.Load())) },
		Save: func(h clock.History) error {
			if s.isFull.Load() {
				return errors.New("the disk is full")
			}
			s.saved.Store(&h)
			return nil
		},
	})
	s.SetCluster([]string{"a"}, true)
	s.stop = run(s.Guard)
}

func (s *server) crash() {
	s.isFull.Store(true)
	s.stop()
	s.isFull.Store(false)
}

func (s *server) restart(after, skew time.Duration) {
	s.stop()
	time.Sleep(after)
	s.skew.Store(int64(skew))
	s.start()
}

func (s *server) setSkew(skew time.Duration) {
	s.skew.Store(int64(skew))
	time.Sleep(3 * time.Second)
}

func (s *server) hasExpired(stamp time.Time, age time.Duration) bool {
	return stamp.Before(s.Read().Cutoff(age))
}

func TestAJumpAheadChangesNoExpiry(t *testing.T) {
	for name, jump := range map[string]func(*server){
		"while it runs": func(s *server) { s.skew.Store(int64(year)) },
		"at a start":    func(s *server) { s.restart(0, year) },
		"and a restart": func(s *server) { s.setSkew(year); s.restart(0, year) },
		"and back":      func(s *server) { s.restart(0, year); s.restart(0, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			withServer(t, func(t *testing.T, s *server) {
				stamp := s.Read().Stamp
				time.Sleep(10 * time.Minute)
				jump(s)
				require.False(t, s.hasExpired(stamp, 20*time.Minute))
				time.Sleep(9 * time.Minute)
				require.False(t, s.hasExpired(stamp, 20*time.Minute))
				time.Sleep(2 * time.Minute)
				require.True(t, s.hasExpired(stamp, 20*time.Minute))
			})
		})
	}
}

func TestALaptopKeepsOneMoreDay(t *testing.T) {
	for name, bootsIn1970 := range map[string]bool{"with a battery": false, "that boots in 1970": true} {
		t.Run(name, func(t *testing.T) {
			withServer(t, func(t *testing.T, s *server) {
				s.stop()
				s.saved.Store(new(clock.History))
				var stamps []time.Time
				for n := range 300 { // beyond the limit on gaps
					var skew time.Duration
					if bootsIn1970 {
						skew = time.Until(time.Unix(int64(n), 0))
					}
					s.restart(day-time.Minute-3*time.Second, skew)
					s.setSkew(0)
					stamps = append(stamps, s.Read().Stamp)
					time.Sleep(time.Minute)
					if n > 40 {
						require.False(t, s.hasExpired(stamps[n-29], 30*day), "day %d", n)
						require.True(t, s.hasExpired(stamps[n-31], 30*day), "day %d", n)
					}
				}
				require.Len(t, s.saved.Load().Gaps, 256)
				require.Contains(t, s.Status(30*day), "delayed by up to 23h58m")
			})
		})
	}
}

func TestAJumpBackIsBelievedAfterAnHourOfRunning(t *testing.T) {
	withServer(t, func(t *testing.T, s *server) {
		old := s.Read().Stamp
		s.setSkew(-year)
		time.Sleep(30 * time.Minute)
		s.restart(0, -year)
		time.Sleep(29 * time.Minute)
		require.WithinDuration(t, time.Now(), s.Read().Stamp, 0)
		require.WithinDuration(t, time.Now().Add(-year), s.Now(), 0, "due times follow the wall clock")
		require.False(t, s.hasExpired(old.Add(-2*year), time.Minute))
		require.Contains(t, s.Status(0), "jumped back by 1y")
		require.Contains(t, s.log.String(), "has jumped back")

		time.Sleep(2 * time.Minute)
		require.False(t, s.Read().IsInDoubt)
		require.Contains(t, s.log.String(), "logd queue run")
		behind := s.Read().Stamp
		require.WithinDuration(t, s.Now(), behind, 0)

		s.crash()
		s.restart(0, 0)
		time.Sleep(9 * time.Minute)
		require.False(t, s.hasExpired(behind, 10*time.Minute))
		time.Sleep(2 * time.Minute)
		require.True(t, s.hasExpired(behind, 10*time.Minute))
	})
}

func TestStampsFallOnlyOnceThatIsSaved(t *testing.T) {
	withServer(t, func(t *testing.T, s *server) {
		s.restart(10*day, 0)
		s.isFull.Store(true)
		s.setSkew(-5 * day)
		require.WithinDuration(t, time.Now(), s.Read().Stamp, 0)
		require.Contains(t, s.log.String(), "the disk is full")
		s.isFull.Store(false)
		time.Sleep(time.Minute)
		require.WithinDuration(t, s.Now(), s.Read().Stamp, 0)
	})
}

func TestAWrongJumpIntoAGapKeepsItsProtection(t *testing.T) {
	withServer(t, func(t *testing.T, s *server) {
		s.setSkew(-400 * day)
		time.Sleep(61 * time.Minute)
		stamp := s.Read().Stamp
		for _, skew := range []time.Duration{0, -200 * day, -200 * day, 0, -300 * day, 0, -100 * day, 0} {
			s.restart(time.Hour, skew)
			require.False(t, s.hasExpired(stamp, day), skew)
		}
		for range 3 {
			s.restart(10*time.Hour, 0)
		}
		require.True(t, s.hasExpired(stamp, day))
	})
}

func TestATrustedClockHasNoGaps(t *testing.T) {
	withServer(t, func(t *testing.T, s *server) {
		stamp := s.Read().Stamp
		s.restart(2*day, 0)
		require.False(t, s.hasExpired(stamp, day))
		s.Trust(true)
		require.True(t, s.hasExpired(stamp, day))
		require.Empty(t, s.Status(day))
		s.Trust(false)
		require.False(t, s.hasExpired(stamp, day))
	})
}

// The clock is wrong for a while, in either direction, among any stops and crashes.
func TestNothingExpiresEarlyOnASingleServer(t *testing.T) {
	suite.Join(t, "heavy")
	const steps = 12
	for seed := range uint64(60) {
		withServer(t, func(t *testing.T, s *server) {
			rng := rand.New(rand.NewPCG(seed, 0))
			span := func(bits int) time.Duration { return 2 * time.Minute << rng.IntN(bits) }
			wrongFrom, wrongFor := rng.IntN(steps/2), 1+rng.IntN(steps/2)
			wrongBy := span(22) * time.Duration(1-2*rng.IntN(2))
			stamps := map[time.Time]time.Time{} // by the true time
			check := func() {
				stamps[time.Now()] = s.Read().Stamp
				for at, stamp := range stamps {
					require.False(t, s.hasExpired(stamp, time.Since(at)+clock.Tolerance), "seed %d: the record of %v, stamped %v: %+v", seed, at, stamp, s.Read())
				}
			}
			for step := range steps {
				var skew time.Duration
				if step >= wrongFrom && step < wrongFrom+wrongFor {
					skew = wrongBy
				}
				switch rng.IntN(3) {
				case 0:
					s.skew.Store(int64(skew))
				case 1:
					s.restart(span(12), skew)
				default:
					s.crash()
					s.restart(span(12), skew)
				}
				check()
				time.Sleep(span(6))
				check()
			}
		})
	}
}
