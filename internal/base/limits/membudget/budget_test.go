package membudget_test

import (
	"context"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/base/rpc/buffers"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/apierr"
)

// newBudget returns a budget with 200 bytes for requests, and 300 for responses.
func newBudget() *membudget.Budget { return membudget.New(800, nil) }

func hold(a *membudget.Account, use membudget.Use, n int) *membudget.Reservation {
	r := a.Reserve(use)
	r.Set(n)
	return &r
}

func TestLimits(t *testing.T) {
	b := newBudget()
	unread := hold(b.For(""), membudget.Responses, 300)
	require.False(t, hold(b.For(""), membudget.Responses, 0).Try(1))
	for hold(b.For("a"), membudget.Requests, 0).Try(1) {
	}
	require.Equal(t, 100, b.Usage(membudget.Requests).Reserved, "unread responses block no request, and an owner leaves half")
	other := hold(b.For("b"), membudget.Requests, 0)
	require.False(t, other.TrySpare(10))
	require.NoError(t, other.Require(10))
	require.ErrorContains(t, other.Require(200), "limits.memory (800 B)")
	require.Equal(t, membudget.Usage{Reserved: 110, Refused: 1}, b.Usage(membudget.Requests))

	calls := hold(b.For(""), membudget.Calls, 290)
	require.False(t, other.Try(11), "the last eighth is for calls")
	require.True(t, calls.Try(390))
	require.False(t, calls.Try(391))
	unread.Release()
	require.True(t, unread.Try(5000), "any message gets its turn")
}

func TestAModestRequestPassesSlowUploads(t *testing.T) {
	b := membudget.New(160<<20, nil)
	hold(b.For("slow"), membudget.Requests, 40<<20)
	require.False(t, hold(b.For("a"), membudget.Requests, 0).Try(1<<20))
	require.True(t, hold(b.For("a"), membudget.Requests, 0).Try(100<<10))
}

func TestAHugeRequestDoesNotWaitForLongPolls(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		for _, use := range []membudget.Use{membudget.Requests, membudget.Expansion} {
			for _, size := range []int{100, 101, 200, 1000} {
				b := newBudget()
				hold(b.For("a"), use, 50)
				time.AfterFunc(time.Second, hold(b.For("b"), use, 1).Release)
				huge := hold(b.For("a"), use, 0)
				require.False(t, huge.Try(size))
				require.NoError(t, huge.WaitBriefly(t.Context(), size))
				require.False(t, hold(b.For("c"), use, 0).Try(size), "one at a time")
			}
		}
	})
}

func TestOwnersTakeTurns(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		b := newBudget()
		all := hold(b.For(""), membudget.Requests, 150)
		var order string
		for _, owner := range []string{"a", "a", "a", "b", "c", "b"} {
			go func() {
				r := b.For(owner).Reserve(membudget.Requests)
				assert.NoError(t, r.Wait(t.Context(), 150))
				order += owner
				r.Release()
			}()
			synctest.Wait()
		}
		require.True(t, b.For("").IsShort(membudget.Requests))
		require.False(t, hold(b.For("d"), membudget.Requests, 0).Try(1), "nobody passes a waiter")
		all.Release()
		synctest.Wait()
		require.Equal(t, "abcaba", order)
	})
}

func TestAUnaryCallIsRefusedBeforeItsDeadline(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		a := newBudget().For("")
		hold(a, membudget.Requests, 200)
		for deadline, want := range map[time.Duration]time.Duration{time.Second: 800 * time.Millisecond, time.Hour: membudget.MaxWait} {
			ctx, cancel := context.WithTimeout(t.Context(), deadline)
			began := time.Now()
			require.Equal(t, apierr.ReasonOverloaded, apierr.ReasonOf(hold(a, membudget.Requests, 0).WaitBriefly(ctx, 1)))
			require.Equal(t, want, time.Since(began))
			cancel()
		}
	})
}

func TestASharedBufferCountsOnceUntilItsLastReference(t *testing.T) {
	b := newBudget()
	buf := b.For("a").Share(buffers.Pool.Get(5000))
	part := buf.Slice(1, 2)
	buf.Free()
	require.Equal(t, 8192, b.Usage(membudget.Streams).Reserved)
	part.Free()
	require.Zero(t, b.Usage(membudget.Streams))
}

func TestRandomCallsStayWithinTheLimitsAndEnd(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		b := newBudget()
		var calls sync.WaitGroup
		for seed := range uint64(500) {
			calls.Go(func() {
				random, ctx := rand.New(rand.NewPCG(seed, 0)), t.Context()
				if seed%2 == 0 {
					var cancel context.CancelFunc
					ctx, cancel = context.WithTimeout(ctx, time.Duration(random.IntN(500)))
					defer cancel()
				}
				a := b.For(strconv.Itoa(random.IntN(5)))
				for i, limit := range []int{200, 200, 300, 400, 100} {
					use := membudget.Requests + membudget.Use(i)
					r := a.Reserve(use)
					defer r.Release()
					if r.Wait(ctx, 1+random.IntN(100)) != nil {
						return
					}
					assert.LessOrEqual(t, b.Usage(use).Reserved, limit)
					time.Sleep(time.Duration(random.IntN(5)))
				}
			})
		}
		calls.Wait()
		for use := range membudget.Copies + 1 {
			require.Zero(t, b.Usage(use))
		}
	})
}
