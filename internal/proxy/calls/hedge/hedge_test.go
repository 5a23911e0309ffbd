package hedge_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/proxy/calls/hedge"
	"github.com/logd-io/logd/internal/testutil"
)

func TestOneReadIn200IsOverdue(t *testing.T) {
	for _, mean := range []time.Duration{3 * time.Millisecond, 40 * time.Millisecond} {
		random := rand.New(rand.NewPCG(1, 2))
		var delay hedge.Delay
		overdue := 0
		for range 100_000 {
			if took := time.Duration(random.ExpFloat64() * float64(mean)); took > delay.Within(time.Minute) {
				overdue++
				delay.Overdue()
			} else {
				delay.Punctual()
			}
		}
		require.InDelta(t, 500, overdue, 50, "reads take %v on average", mean)
	}
}

func TestTheDelayHasBounds(t *testing.T) {
	var delay hedge.Delay
	delay.Punctual()
	require.Equal(t, hedge.MinDelay, delay.Within(time.Minute))
	require.Equal(t, 5*time.Millisecond, delay.Within(15*time.Millisecond))
	for range 1000 {
		delay.Overdue()
	}
	require.Equal(t, 500*time.Millisecond, delay.Within(time.Minute))
	require.Equal(t, 60*time.Millisecond, delay.Within(180*time.Millisecond))
}

func TestBudget(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var budget hedge.Budget
		spendAll := func() (n int) {
			for budget.Spend() {
				n++
			}
			return n
		}
		require.Equal(t, 100, spendAll())
		for range 1050 {
			budget.Earn()
		}
		require.Equal(t, 10, spendAll())
		budget.Refund()
		require.Equal(t, 1, spendAll())
		time.Sleep(3 * time.Second)
		require.Equal(t, 3, spendAll())
		time.Sleep(time.Hour)
		require.Equal(t, 100, spendAll())
	})
}
