package throttle_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	promtest "github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/limits/throttle"
	"github.com/logd-io/logd/internal/testutil"
)

func TestMain(m *testing.M) { testutil.VerifyMain(m) }

const mib = 1 << 20

func newThrottle(t *testing.T, r throttle.Rates) (*throttle.Throttle, *prometheus.Registry) {
	t.Helper()
	reg := prometheus.NewRegistry()
	th, err := throttle.New(throttle.Config{Rates: r, Namespace: "x", Registerer: reg})
	require.NoError(t, err)
	return th, reg
}

func retryAfter(t *testing.T, err error) time.Duration {
	t.Helper()
	var rateErr *throttle.Error
	require.ErrorAs(t, err, &rateErr)
	return rateErr.After
}

func TestNothingIsBoundedByDefault(t *testing.T) {
	th, reg := newThrottle(t, throttle.Rates{})
	for range 1000 {
		require.NoError(t, th.Call("a"))
		require.NoError(t, th.Produce("a", 1<<30))
		require.NoError(t, th.Message(t.Context(), "a", 1<<30, 0))
		require.NoError(t, th.CheckRead("a"))
		th.ChargeRead("a", 1<<30)
	}
	require.NoError(t, promtest.GatherAndCompare(reg, strings.NewReader(`
# HELP x_throttle_principals Principals whose rates are tracked.
# TYPE x_throttle_principals gauge
x_throttle_principals 0
`), "x_throttle_principals"))
	require.Zero(t, testing.AllocsPerRun(100, func() {
		_ = th.Message(context.Background(), "a", 1, 0)
		_, _ = th.WaitRead(context.Background(), "a", 0)
		th.ChargeRead("a", 1)
	}))
	var none *throttle.Throttle
	require.NoError(t, none.Call("a"))
	none.ChargeRead("a", 1)
	require.NoError(t, none.CheckRead("a"))
}

func BenchmarkNoRates(b *testing.B) {
	th, err := throttle.New(throttle.Config{Namespace: "x"})
	require.NoError(b, err)
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		ctx := context.Background()
		for pb.Next() {
			_ = th.Message(ctx, "a", 1, 0)
		}
	})
}

// Rates change while streams wait. A stream that waits for a changed rate checks again at once. The
// earlier use of an unchanged rate still counts.
func TestRatesChange(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		th, _ := newThrottle(t, throttle.Rates{})
		require.NoError(t, th.Produce("a", 100*mib))
		th.Set(throttle.Rates{Produce: mib, Consume: mib, Requests: 10})
		begun := time.Now()
		require.NoError(t, th.Produce("a", 4*mib), "bytes from before the limit was set do not count")
		require.Error(t, th.Produce("a", mib))
		th.ChargeRead("a", 10*mib)
		for range 10 {
			require.NoError(t, th.Call("a"))
		}

		// Three streams wait, two of them for a rate that changes.
		ended := make(chan string, 3)
		var waiting sync.WaitGroup
		wait := func(name string, f func() error) {
			waiting.Go(func() {
				require.NoError(t, f())
				ended <- fmt.Sprint(name, " ", time.Since(begun))
			})
			synctest.Wait()
		}
		// The message first waits 100 ms for the request rate.
		wait("message", func() error { return th.Message(t.Context(), "a", 1, 0) })
		wait("read", func() error { _, err := th.WaitRead(t.Context(), "a", 0); return err })
		time.Sleep(50 * time.Millisecond)
		th.Set(throttle.Rates{Produce: mib, Consume: mib, Requests: 10})
		th.Set(throttle.Rates{Produce: 8 * mib, Consume: mib, Requests: 10})
		synctest.Wait()
		require.Empty(t, ended)
		require.Equal(t, "message 100ms", <-ended, "the wait for an unchanged rate keeps its length")
		require.NoError(t, th.Produce("a", 7*mib), "a changed rate gets a new, full bucket")
		time.Sleep(time.Second)
		th.Set(throttle.Rates{Produce: 8 * mib, Consume: 100 * mib, Requests: 10})
		require.Equal(t, "read 1.1s", <-ended, "the higher rate ends the six-second wait early")

		begun = time.Now()
		th.ChargeRead("a", 200*mib)
		wait("read", func() error { _, err := th.WaitRead(t.Context(), "a", 0); return err })
		th.ChargeRead("b", 200*mib)
		may, err := th.WaitRead(t.Context(), "b", time.Second/2)
		require.NoError(t, err)
		require.False(t, may)
		th.Set(throttle.Rates{})
		require.Equal(t, "read 500ms", <-ended)
		require.NoError(t, th.Message(t.Context(), "a", 100*mib, 0))
		require.NoError(t, th.CheckRead("b"))
		waiting.Wait()
	})
}

// No call blocks forever if the rates change while they are in use.
func TestRatesChangeUnderLoad(t *testing.T) {
	th, _ := newThrottle(t, throttle.Rates{})
	ctx, cancel := context.WithCancel(t.Context())
	var using sync.WaitGroup
	for i := range 4 {
		using.Go(func() {
			name := fmt.Sprint("p", i%2)
			for ctx.Err() == nil {
				_ = th.Call(name)
				_ = th.Produce(name, mib)
				_ = th.Message(ctx, name, mib, 0)
				_, _ = th.WaitRead(ctx, name, 0)
				th.ChargeRead(name, mib)
			}
		})
	}
	for i := range 300 {
		th.Set(throttle.Rates{Produce: int64(i%3) * mib, Consume: int64(i%5) * mib, Requests: i % 7})
	}
	th.Set(throttle.Rates{})
	for range 10 {
		require.NoError(t, th.Message(ctx, "p0", 100*mib, 0))
	}
	cancel()
	using.Wait()
}

// A call above a rate is refused with a time to retry, and succeeds after that time.
func TestCallsAreRefused(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		th, reg := newThrottle(t, throttle.Rates{Produce: 2 * mib, Requests: 10})
		for range 10 {
			require.NoError(t, th.Call("a"))
		}
		require.Equal(t, 100*time.Millisecond, retryAfter(t, th.Call("a")))
		require.Equal(t, 100*time.Millisecond, retryAfter(t, th.Call("a")), "a refused call is not counted")
		require.NoError(t, th.Call("b"), "each principal has its own rate")

		for range 4 {
			require.NoError(t, th.Produce("a", mib), "the burst exceeds the rate, so that a message fits")
		}
		d := retryAfter(t, th.Produce("a", mib))
		require.Equal(t, time.Second/2, d)
		time.Sleep(d - time.Millisecond)
		require.Error(t, th.Produce("a", mib))
		time.Sleep(time.Millisecond)
		require.NoError(t, th.Produce("a", mib))
		require.NoError(t, promtest.GatherAndCompare(reg, strings.NewReader(`
# HELP x_throttled_total Times a principal exceeded a rate limit, and had to wait or was refused.
# TYPE x_throttled_total counter
x_throttled_total{limit="consume_rate",outcome="refused"} 0
x_throttled_total{limit="consume_rate",outcome="waited"} 0
x_throttled_total{limit="produce_rate",outcome="refused"} 2
x_throttled_total{limit="produce_rate",outcome="waited"} 0
x_throttled_total{limit="request_rate",outcome="refused"} 2
x_throttled_total{limit="request_rate",outcome="waited"} 0
`), "x_throttled_total"))
	})
}

// A stream above a rate waits exactly as long as necessary.
func TestStreamsWait(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		th, reg := newThrottle(t, throttle.Rates{Produce: mib, Requests: 1000})
		begun := time.Now()
		for range 14 {
			require.NoError(t, th.Message(t.Context(), "a", mib, 0))
		}
		require.Equal(t, 10*time.Second, time.Since(begun), "a burst of four messages, and then one a second")
		require.NoError(t, th.Message(t.Context(), "b", 4*mib, 0))
		require.Equal(t, 10*time.Second, time.Since(begun), "each principal has its own rate")
		require.InDelta(t, 10, testutil.Metric(t, reg, "x_throttled_seconds_total"), 0.001)
		for range 1000 {
			require.NoError(t, th.Message(t.Context(), "c", 1, 0))
		}
		begun = time.Now()
		for range 1000 {
			require.NoError(t, th.Message(t.Context(), "c", 1, 0))
		}
		require.InDelta(t, time.Second, time.Since(begun), float64(10*time.Millisecond), "a thousand messages a second")
	})
}

// A wait that would exceed its limit, or that is cancelled, uses none of the rate.
func TestWaitsAreBounded(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		th, _ := newThrottle(t, throttle.Rates{Produce: mib})
		require.NoError(t, th.Message(t.Context(), "a", 4*mib, 0))
		require.Equal(t, time.Second, retryAfter(t, th.Message(t.Context(), "a", 3*mib, time.Second)))
		ctx, cancel := context.WithCancelCause(t.Context())
		why := errors.New("gone")
		time.AfterFunc(time.Second, func() {
			require.Equal(t, 2*time.Second, retryAfter(t, th.Message(t.Context(), "a", 1, time.Second)))
			cancel(why)
		})
		require.ErrorIs(t, th.Message(ctx, "a", 4*mib, 0), why)
		begun := time.Now()
		require.NoError(t, th.Message(t.Context(), "a", 2*mib, 600*time.Millisecond), "the message's own tokens get a second allowance")
		require.Equal(t, time.Second, time.Since(begun), "the bucket had refilled for one second")
	})
}

// Reads are counted afterwards. A principal that has read too much waits before its next read.
func TestReads(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		th, _ := newThrottle(t, throttle.Rates{Consume: mib})
		require.NoError(t, th.CheckRead("a"))
		th.ChargeRead("a", 7*mib) // more than the burst
		require.Equal(t, 3*time.Second, retryAfter(t, th.CheckRead("a")))
		require.NoError(t, th.CheckRead("b"))
		may, err := th.WaitRead(t.Context(), "a", time.Second)
		require.NoError(t, err)
		require.False(t, may)
		begun := time.Now()
		may, err = th.WaitRead(t.Context(), "a", 0)
		require.Equal(t, 2*time.Second, time.Since(begun))
		require.NoError(t, err)
		require.True(t, may)
		require.NoError(t, th.CheckRead("a"))
	})
}

// A bulk load or a replay must not stop the acknowledgements and the workers of the same principal.
func TestCallsGetHalfOfARateBesideAStream(t *testing.T) {
	const unit, perSecond, seconds = 16 << 10, 64, 200
	type use func(context.Context, *throttle.Throttle) error
	message := func(ctx context.Context, th *throttle.Throttle) error { return th.Message(ctx, "a", unit, 0) }
	for name, c := range map[string]struct {
		rates        throttle.Rates
		stream, call use
	}{
		"requests": {throttle.Rates{Requests: perSecond}, message, func(_ context.Context, th *throttle.Throttle) error { return th.Call("a") }},
		"produce":  {throttle.Rates{Produce: perSecond * unit}, message, func(_ context.Context, th *throttle.Throttle) error { return th.Produce("a", unit) }},
		"consume": {throttle.Rates{Consume: perSecond * unit}, func(ctx context.Context, th *throttle.Throttle) error {
			_, err := th.WaitRead(ctx, "a", 0)
			th.ChargeStreamed("a", unit)
			return err
		}, func(_ context.Context, th *throttle.Throttle) error {
			err := th.CheckRead("a")
			if err == nil {
				th.ChargeRead("a", unit)
			}
			return err
		}},
	} {
		for tried, want := range map[int]int{10: 10, 4 * perSecond: perSecond / 2} { // calls a second
			testutil.Bubble(t, func(t *testing.T) {
				th, _ := newThrottle(t, c.rates)
				ctx, cancel := context.WithTimeout(t.Context(), seconds*time.Second)
				defer cancel()
				var streamed, called int
				var stream sync.WaitGroup
				stream.Go(func() {
					for ctx.Err() == nil && c.stream(ctx, th) == nil {
						streamed++
					}
				})
				for ctx.Err() == nil {
					time.Sleep(time.Second / time.Duration(tried))
					if c.call(ctx, th) == nil {
						called++
					}
				}
				stream.Wait()
				require.InEpsilon(t, want*seconds, called, 0.05, name)
				require.InEpsilon(t, perSecond*seconds, called+streamed, 0.05, name)
			})
		}
	}
}

// The throttle uses bounded memory for any number of principals. A principal that the throttle forgets does not gain a
// higher rate.
func TestPrincipalsAreForgotten(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		th, reg := newThrottle(t, throttle.Rates{Produce: mib})
		known := func() int { return int(testutil.Metric(t, reg, "x_throttle_principals")) }
		require.NoError(t, th.Produce("greedy", 4*mib))
		for i := range 4095 {
			require.NoError(t, th.Produce(fmt.Sprint("p", i), mib))
		}
		require.Equal(t, 4096, known())
		for i := range 4 {
			require.NoError(t, th.Produce(fmt.Sprint("q", i), mib))
		}
		require.Error(t, th.Produce("r", mib), "principals beyond the limit share one account")
		require.NoError(t, th.Produce("p7", mib))
		require.Equal(t, 4096, known())

		time.Sleep(2 * time.Minute)
		require.NoError(t, th.Produce("greedy", 4*mib))
		require.NoError(t, th.Produce("r", 4*mib))
		require.Equal(t, 2, known(), "all idle accounts with full buckets are forgotten")
		require.Error(t, th.Produce("greedy", mib))
	})
}

func TestAMessageAboveTheBurstCountsInFull(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		th, _ := newThrottle(t, throttle.Rates{Produce: mib})
		start := time.Now()
		require.NoError(t, th.Message(t.Context(), "a", 16*mib, time.Second))
		require.Equal(t, 11*time.Second, retryAfter(t, th.WaitProduce(t.Context(), "a", time.Second)))
		th.ChargeProduced("a", 5*mib)
		require.NoError(t, th.WaitProduce(t.Context(), "a", 0))
		require.Equal(t, 17*time.Second, time.Since(start))
	})
}
