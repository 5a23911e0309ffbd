package balancetest_test

import (
	"fmt"

	"github.com/logd-io/logd/internal/testutil/balancetest"
	"github.com/logd-io/logd/pkg/balance"
)

// newPolicy returns the policy under test. Return your own here.
func newPolicy() balance.Policy { return balance.NewRoundRobin() }

// A policy chooses every candidate that is not skipped, and none if all are skipped. A test runs
// the suite on it:
//
//	balancetest.Suite{New: newPolicy}.Run(t)
func Example() {
	candidates := balancetest.Candidates(3)
	picker := newPolicy().Build(candidates)

	picked := map[string]int{}
	for range 6 {
		if i, ok := picker.Pick("", func(id string) bool { return id == "n1" }); ok {
			picked[candidates[i].ID()]++
		}
	}
	fmt.Println(picked)

	_, ok := picker.Pick("", func(string) bool { return true })
	fmt.Println(ok)
	// Output:
	// map[n0:3 n2:3]
	// false
}
