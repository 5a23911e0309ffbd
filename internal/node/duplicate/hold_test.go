package duplicate

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// Two processes claim the same node id. They read each other's hold (the strength of the claim) in every possible
// order, while the holds grow. They never both yield, and in the end one does.
func TestExactlyOneOfTwoProcessesYields(t *testing.T) {
	const (
		ask1    = iota // the first process reads the hold of the second
		ask2           // and the other way round
		decide1        // the first process decides by what it has read
		decide2
		grow1 // the hold of the first process grows
		grow2
		settle1
		settle2
		steps
	)
	const length = 6
	orders := 1
	for range length {
		orders *= steps
	}
	for order := range orders {
		standing := [2]nodev1.Hold{}
		var h [2]*hold
		for i := range h {
			h[i] = &hold{process: fmt.Sprint(i), measure: func() *nodev1.Hold {
				return &nodev1.Hold{Term: standing[i].GetTerm(), Index: standing[i].GetIndex(), Age: standing[i].GetAge()}
			}}
		}
		var read [2]*nodev1.Hold
		var ended [2]bool
		decide := func(i int) {
			if read[i] != nil && !ended[i] {
				ended[i] = h[i].hasToYield(read[i], h[1-i].process)
			}
		}
		for rest := order; rest > 0; rest /= steps {
			switch step := rest % steps; step {
			case ask1, ask2:
				read[step-ask1] = h[1-(step-ask1)].report()
			case decide1, decide2:
				decide(step - decide1)
			case grow1, grow2:
				standing[step-grow1].Term++
			case settle1, settle2:
				h[step-settle1].settle()
			}
		}
		if ended[0] && ended[1] {
			t.Fatalf("order %o: both processes end", order)
		}
		for i := range h { // both go on asking
			if !ended[1-i] {
				read[i] = h[1-i].report()
				decide(i)
			}
		}
		if ended[0] == ended[1] {
			t.Fatalf("order %o: ended %v", order, ended)
		}
	}
}

// The fields of a hold decide in this order, whichever process compares them.
func TestOrderOfHolds(t *testing.T) {
	holds := []*nodev1.Hold{ // each is stronger than the one before
		{},
		{Age: 5},
		{Settled: true},
		{Settled: true, Age: 3},
		{Index: 1},
		{Index: 2, Settled: true},
		{Term: 1},
		{Term: 2},
		{Term: 2, Index: 7},
	}
	for i, a := range holds {
		for j, b := range holds {
			require.Equal(t, j > i, isStronger(b, a, "a", "a"), "%v against %v", b, a)
		}
		require.True(t, isStronger(a, a, "b", "a"))
		require.False(t, isStronger(a, a, "a", "b"))
	}
}

// A process's hold on the id never becomes weaker.
func TestAHoldNeverShrinks(t *testing.T) {
	next := &nodev1.Hold{Term: 3, Index: 9}
	h := &hold{process: "a", measure: func() *nodev1.Hold { return &nodev1.Hold{Term: next.GetTerm(), Index: next.GetIndex()} }}
	require.Equal(t, uint64(9), h.report().GetIndex())
	next = &nodev1.Hold{} // for example, Raft stops
	require.Equal(t, uint64(3), h.report().GetTerm())
	require.Equal(t, uint64(9), h.report().GetIndex())
	require.True(t, h.hasToYield(&nodev1.Hold{Term: 4}, "b"))
	next = &nodev1.Hold{Term: 5} // the process sees a higher term after it has yielded
	require.Equal(t, uint64(3), h.report().GetTerm(), "the hold does not change after the process has yielded")
	require.True(t, h.hasToYield(&nodev1.Hold{}, "b"))
}
