package slow_test

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/proxy/routing/slow"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

// speed returns how long a probe takes that is sent at the given time since the start of the test.
type speed func(at time.Duration) time.Duration

func steady(d time.Duration) speed { return func(time.Duration) time.Duration { return d } }

var (
	healthy = steady(500 * time.Microsecond)
	frozen  = steady(time.Hour)
)

// starved is a node that runs only at the end of each period.
func starved(runs, period, phase time.Duration) speed {
	return func(at time.Duration) time.Duration {
		return max(period-runs-(at+phase)%period, 0) + 500*time.Microsecond
	}
}

// noisy is a healthy node on a busy machine: one probe in ten waits for up to 40 ms.
func noisy(seed uint64) speed {
	random := rand.New(rand.NewPCG(seed, 0))
	return func(time.Duration) time.Duration {
		if random.IntN(10) == 0 {
			return time.Duration(random.Int64N(int64(40 * time.Millisecond)))
		}
		return 500 * time.Microsecond
	}
}

// node is a follower. The fields above mu are set before the rig starts.
type node struct {
	name     string
	isLocal  bool
	rate     int64 // the bytes that it sends in a second
	began    time.Time
	probes   atomic.Int64
	open     atomic.Int64 // probes in flight
	inFlight atomic.Int64
	answers  atomic.Int64
	bucket   atomic.Uint64
	trail    atomic.Int64 // how late it gets records, as a duration

	mu    sync.Mutex
	speed speed
}

func (n *node) setSpeed(s speed) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.speed = s
}

func (n *node) Probe(ctx context.Context) (slow.Response, bool) {
	n.probes.Add(1)
	n.open.Add(1)
	defer n.open.Add(-1)
	n.mu.Lock()
	took := n.speed(time.Since(n.began))
	n.mu.Unlock()
	if wait.Sleep(ctx, took) != nil {
		return slow.Response{}, false
	}
	return slow.Response{Position: n.view().Position, HasPosition: true}, true
}

func (n *node) Calls() int64    { return 0 }
func (n *node) InFlight() int64 { return n.inFlight.Load() }
func (n *node) Answers() int64  { return n.answers.Load() }
func (n *node) Received() int64 { return n.rate * time.Since(n.began).Microseconds() / 1e6 }

// view is that of a log which grows by a record each millisecond.
func (n *node) view() slow.View {
	v := slow.View{At: time.Now(), Position: record.Position(max(time.Since(n.began)-time.Duration(n.trail.Load()), 0).Milliseconds())}
	v.BucketWaits = n.bucket.Load()
	return v
}

// rig is a Monitor whose followers each have an open stream, and send a view every 500 ms.
type rig struct {
	*slow.Monitor
	t *testing.T

	mu         sync.Mutex
	avoidances int
}

func scenario(t *testing.T, name string, test func(t *testing.T, a, b *node)) {
	t.Run(name, func(t *testing.T) {
		testutil.Bubble(t, func(t *testing.T) { test(t, newNode("a"), newNode("b")) })
	})
}

func newNode(name string) *node {
	n := &node{name: name, speed: healthy, began: time.Now()}
	n.inFlight.Store(1)
	return n
}

func start(t *testing.T, nodes ...*node) *rig {
	r := &rig{Monitor: slow.NewMonitor(), t: t}
	r.every(500*time.Millisecond, func() {
		var followers []slow.Follower
		for _, n := range nodes {
			followers = append(followers, slow.Follower{ID: n.name, Name: n.name, Node: n, IsLocal: n.isLocal, IsUsable: true, View: n.view()})
		}
		r.SetFollowers(followers)
	})
	var before map[string]slow.Verdict
	r.background(func(ctx context.Context) {
		r.Run(ctx, func() {
			r.mu.Lock()
			defer r.mu.Unlock()
			for id := range r.Verdicts() {
				if before[id].Reason == "" {
					r.avoidances++
				}
			}
			before = r.Verdicts()
		})
	})
	time.Sleep(5100 * time.Millisecond)
	return r
}

func (r *rig) background(run func(context.Context)) {
	var running sync.WaitGroup
	running.Go(func() { run(r.t.Context()) })
	r.t.Cleanup(running.Wait)
}

func (r *rig) every(period time.Duration, step func()) {
	r.background(func(ctx context.Context) {
		for step(); wait.Sleep(ctx, period) == nil; {
			step()
		}
	})
}

// after lets time pass, and then requires that exactly these followers are avoided.
func (r *rig) after(d time.Duration, avoided ...string) {
	r.t.Helper()
	time.Sleep(d)
	require.Equal(r.t, avoided, slices.Sorted(maps.Keys(r.Verdicts())))
}

func (r *rig) countAvoidances() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.avoidances
}

func (r *rig) isAvoided(n *node) bool { return r.Verdicts()[n.name].Reason != "" }

// outrun makes n lose a read every 20 ms while it is not avoided.
func (r *rig) outrun(n *node, needed record.Position) {
	r.every(20*time.Millisecond, func() {
		if !r.isAvoided(n) {
			r.Outrun(n.name, needed)
		}
	})
}

func TestASlowFollowerIsAvoidedUntilItRecovers(t *testing.T) {
	for name, fault := range map[string]speed{
		"frozen":                 frozen,
		"runs 20 ms in 420":      starved(20*time.Millisecond, 420*time.Millisecond, 0),
		"runs 5 ms in 100":       starved(5*time.Millisecond, 100*time.Millisecond, 30*time.Millisecond),
		"behind a 30 ms network": steady(30 * time.Millisecond),
	} {
		scenario(t, name, func(t *testing.T, a, b *node) {
			r := start(t, a, b)
			a.setSpeed(fault)
			r.after(1500*time.Millisecond, "a")
			require.Equal(t, slow.Probes, r.Verdicts()["a"].Reason)
			require.Regexp(t, `^probes wait up to \d+ ms for it, and 0\.5 ms for b$`, r.Verdicts()["a"].Evidence)

			probes := a.probes.Load()
			r.after(10*time.Minute, "a")
			require.Equal(t, 1, r.countAvoidances())
			require.LessOrEqual(t, a.probes.Load()-probes, int64(1201), "an avoided follower gets at most two probes a second")
			require.LessOrEqual(t, a.open.Load(), int64(1))

			a.setSpeed(healthy)
			r.after(3*time.Second, "a")
			r.after(6 * time.Second)
		})
	}
}

func TestTrafficIsNoExcuseIfTheFasterFollowerHasItToo(t *testing.T) {
	scenario(t, "a slow network", func(t *testing.T, a, b *node) {
		a.rate, b.rate = 10<<20, 10<<20
		r := start(t, a, b)
		a.setSpeed(steady(50 * time.Millisecond))
		r.after(1500*time.Millisecond, "a")
	})
}

func TestAnOverdueReadSpeedsUpTheVerdict(t *testing.T) {
	scenario(t, "frozen", func(t *testing.T, a, b *node) {
		r := start(t, a, b)
		a.setSpeed(frozen)
		r.Overdue()
		r.after(100 * time.Millisecond)
		r.after(50*time.Millisecond, "a")
	})
}

func TestHealthyFollowersAreNeverAvoided(t *testing.T) {
	for name, arrange := range map[string]func(a, b *node){
		"a few milliseconds apart": func(a, _ *node) { a.speed = steady(8 * time.Millisecond) },
		"both far away":            func(a, b *node) { a.speed, b.speed = steady(150*time.Millisecond), steady(60*time.Millisecond) },
		"on busy machines":         func(a, b *node) { a.speed, b.speed = noisy(1), noisy(2) },
		"both frozen":              func(a, b *node) { a.speed, b.speed = frozen, frozen },
		"both starved, in turns": func(a, b *node) {
			a.speed = starved(20*time.Millisecond, 420*time.Millisecond, 0)
			b.speed = starved(20*time.Millisecond, 420*time.Millisecond, 210*time.Millisecond)
		},
		"both starved, at different periods": func(a, b *node) {
			a.speed = starved(20*time.Millisecond, 420*time.Millisecond, 0)
			b.speed = starved(20*time.Millisecond, 330*time.Millisecond, 0)
		},
		"a pause of 100 ms each second":                       func(a, _ *node) { a.speed = starved(910*time.Millisecond, 1010*time.Millisecond, 0) },
		"a link that a stream fills":                          func(a, _ *node) { a.speed, a.rate = steady(800*time.Millisecond), 1<<20 },
		"far away, but in another zone":                       func(a, b *node) { a.speed, b.isLocal = steady(80*time.Millisecond), true },
		"50 ms behind with records":                           func(a, _ *node) { a.trail.Store(int64(50 * time.Millisecond)) },
		"a stream fills its link, beside short reads at both": func(a, b *node) { a.speed, a.rate, b.rate = steady(40*time.Millisecond), 100<<20, 1<<20 },
	} {
		for _, hasOverdueReads := range []bool{false, true} {
			scenario(t, name, func(t *testing.T, a, b *node) {
				arrange(a, b)
				r := start(t, a, b)
				if hasOverdueReads {
					r.every(100*time.Millisecond, r.Overdue)
				}
				r.after(5 * time.Minute)
				require.Zero(t, r.countAvoidances())
			})
		}
	}
}

func TestZones(t *testing.T) {
	scenario(t, "a slow follower in the proxy's zone gives way to a distant one, and returns", func(t *testing.T, local, distant *node) {
		local.isLocal = true
		distant.speed = steady(30 * time.Millisecond)
		r := start(t, local, distant)
		local.setSpeed(frozen)
		r.after(2*time.Second, "a")
		local.setSpeed(healthy)
		r.after(10 * time.Second)
		require.Equal(t, 1, r.countAvoidances())
	})
	scenario(t, "distant followers are compared with each other once they get reads", func(t *testing.T, local, distant *node) {
		local.isLocal = true
		distant.speed = frozen
		third := newNode("c")
		r := start(t, local, distant, third)
		r.after(time.Minute)
		local.setSpeed(frozen)
		r.after(5*time.Second, "a", "b")
	})
}

func TestTheOnlyFastFollowerTurnsSlow(t *testing.T) {
	scenario(t, "a recovered follower takes over before its pause ends", func(t *testing.T, a, b *node) {
		r := start(t, a, b)
		r.outrun(a, 0)
		r.after(3*time.Second, "a")
		b.setSpeed(frozen)
		r.after(time.Second, "b")
	})
	scenario(t, "followers that are too slow alone do not take turns", func(t *testing.T, a, b *node) {
		r := start(t, a, b)
		overloadedWithout := func(other *node) speed {
			return func(time.Duration) time.Duration {
				if r.isAvoided(other) {
					return 100 * time.Millisecond
				}
				return time.Millisecond
			}
		}
		b.setSpeed(overloadedWithout(a))
		a.setSpeed(steady(50 * time.Millisecond))
		r.after(700*time.Millisecond, "a")
		a.setSpeed(overloadedWithout(b))
		r.after(10 * time.Minute)
		require.Equal(t, 1, r.countAvoidances())
	})
}

func TestAFollowerThatGetsRecordsLate(t *testing.T) {
	for _, trail := range []time.Duration{150 * time.Millisecond, 3 * time.Second} {
		scenario(t, "by "+trail.String(), func(t *testing.T, a, b *node) {
			r := start(t, a, b)
			a.trail.Store(int64(trail))
			r.after(3*time.Second, "a")
			require.Equal(t, slow.Verdict{Reason: slow.Lag, Evidence: "it gets new records more than 100 ms later than b"}, r.Verdicts()["a"])
			probes := a.probes.Load()
			r.after(time.Minute, "a")
			require.LessOrEqual(t, a.probes.Load()-probes, int64(4*60))
			a.trail.Store(0)
			r.after(4 * time.Second)
			require.Equal(t, 1, r.countAvoidances())
		})
	}
	scenario(t, "but only now and then", func(t *testing.T, a, b *node) {
		r := start(t, a, b)
		r.every(20*time.Millisecond, r.Overdue)
		for range 50 {
			a.trail.Store(int64(time.Second))
			time.Sleep(1500 * time.Millisecond)
			a.trail.Store(0)
			time.Sleep(time.Second)
		}
		require.Zero(t, r.countAvoidances())
	})
}

func TestAFollowerWhoseReadsAreSlow(t *testing.T) {
	scenario(t, "it is tried again after ever longer pauses", func(t *testing.T, a, b *node) {
		r := start(t, a, b)
		r.outrun(a, 0)
		r.after(3*time.Second, "a")
		require.Equal(t, slow.Reads, r.Verdicts()["a"].Reason)
		time.Sleep(5 * time.Minute)
		require.Equal(t, 7, r.countAvoidances(), "pauses of 5, 10, 20, 40, 80, 80 and 80 s")
	})
	for name, arrange := range map[string]func(r *rig, a *node){
		"it waits for positions":  func(r *rig, a *node) { r.outrun(a, 1<<40) },
		"it waits for the bucket": func(r *rig, a *node) { r.outrun(a, 0); r.every(100*time.Millisecond, func() { a.bucket.Add(1) }) },
		"most reads are quick":    func(r *rig, a *node) { r.outrun(a, 0); r.every(10*time.Millisecond, func() { a.answers.Add(1) }) },
	} {
		scenario(t, "not if "+name, func(t *testing.T, a, b *node) {
			r := start(t, a, b)
			arrange(r, a)
			r.after(time.Minute)
			require.Zero(t, r.countAvoidances())
		})
	}
	scenario(t, "not if a stream fills its link", func(t *testing.T, a, b *node) {
		a.rate = 10 << 20
		r := start(t, a, b)
		r.outrun(a, 0)
		r.after(time.Minute)
		require.Zero(t, r.countAvoidances())
	})
}

func TestProbesAreSentOnlyWhenTheyCanMatter(t *testing.T) {
	scenario(t, "an idle proxy sends none", func(t *testing.T, a, b *node) {
		a.inFlight.Store(0)
		b.inFlight.Store(0)
		start(t, a, b).after(time.Minute)
		require.Zero(t, a.probes.Load()+b.probes.Load())
	})
	scenario(t, "a single follower gets none", func(t *testing.T, a, _ *node) {
		a.speed = frozen
		start(t, a).after(time.Minute)
		require.Zero(t, a.probes.Load())
	})
	scenario(t, "overdue reads cause at most 40 a second", func(t *testing.T, a, b *node) {
		r := start(t, a, b)
		before := a.probes.Load()
		r.every(time.Millisecond, r.Overdue)
		r.after(10 * time.Second)
		require.InDelta(t, 400, a.probes.Load()-before, 1)
	})
}
