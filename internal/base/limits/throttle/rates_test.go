package throttle_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/limits/throttle"
	"github.com/logd-io/logd/internal/testutil"
)

const unlimited = 1000

// burstOf returns how many calls a principal can make at once, up to unlimited.
func burstOf(th *throttle.Throttle, principal string) (n int) {
	for n < unlimited && th.Call(principal) == nil {
		n++
	}
	return n
}

func TestEachRateComesFromTheLongestPatternThatSetsIt(t *testing.T) {
	overrides := []throttle.Override{
		{Pattern: "billing", Requests: new(30)},
		{Pattern: "billing-batch*", Requests: new(0)},
		{Pattern: "bill*", Requests: new(10)},
		{Pattern: "billing-api*", Produce: new(int64(mib))},
		{Pattern: "billing*", Requests: new(20)},
	}
	for base, others := range map[int]int{0: unlimited, 50: 50} {
		testutil.Bubble(t, func(t *testing.T) {
			th, _ := newThrottle(t, throttle.Rates{Requests: base}.With(overrides...))
			for principal, want := range map[string]int{
				"shop": others, "bil": others, "bills": 10, "billing": 30, "billing-1": 20, "billing-2": 20, "billing-api": 20, "billing-batch": unlimited,
			} {
				require.Equal(t, want, burstOf(th, principal), principal)
			}
			for principal, isLimited := range map[string]bool{"billing-api": true, "billing": false} {
				require.NoError(t, th.Produce(principal, 4*mib))
				require.Equal(t, isLimited, th.Produce(principal, 4*mib) != nil, principal)
			}
		})
	}
}

func TestAChangedOverrideRestartsOnlyItsPrincipals(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		with := func(n int) throttle.Rates {
			return throttle.Rates{Requests: 10}.With(throttle.Override{Pattern: "billing", Requests: &n})
		}
		th, _ := newThrottle(t, with(20))
		require.Equal(t, 20, burstOf(th, "billing"))
		require.Equal(t, 10, burstOf(th, "shop"))
		th.Set(with(30))
		require.Equal(t, 30, burstOf(th, "billing"))
		require.Zero(t, burstOf(th, "shop"))
	})
}

func TestACrowdOfOtherPrincipalsTakesNothingFromAnOverride(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		th, _ := newThrottle(t, throttle.Rates{Requests: 10}.With(throttle.Override{Pattern: "billing", Requests: new(20)}))
		for i := range 5000 {
			_ = th.Call(fmt.Sprint("user", i)) // the last ones share an account, and use it up
		}
		require.Zero(t, burstOf(th, "late"))
		require.Equal(t, 20, burstOf(th, "billing"))
	})
}
