package balance_test

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/balancetest"
	"github.com/logd-io/logd/pkg/balance"
)

const keys = 10_000

// assignKeys returns the candidate that each key goes to.
func assignKeys(t *testing.T, cs []balance.Candidate, skip func(string) bool) (ids []string) {
	t.Helper()
	p := balance.NewConsistentHash().Build(cs)
	for k := range keys {
		i, ok := p.Pick(fmt.Sprint("customer-", k), skip)
		if !ok {
			t.Fatal("no candidate was chosen")
		}
		ids = append(ids, cs[i].ID())
	}
	return ids
}

func shares(ids []string) map[string]float64 {
	got := map[string]float64{}
	for _, id := range ids {
		got[id] += 1 / float64(len(ids))
	}
	return got
}

// requireEvenShares checks that each of n candidates has its share of the keys, within four standard deviations of the
// binomial distribution.
func requireEvenShares(t *testing.T, n int, got map[string]float64) {
	t.Helper()
	require.Len(t, got, n)
	p := 1 / float64(n)
	for id, share := range got {
		require.InDelta(t, p, share, 1e-9+4*math.Sqrt(p*(1-p)/keys), id)
	}
}

func TestConsistentHashIsEvenOverKeys(t *testing.T) {
	for n := 1; n <= 7; n++ {
		requireEvenShares(t, n, shares(assignKeys(t, balancetest.Candidates(n), nil)))
	}
}

// When a node leaves, only its keys move. When it joins, it takes equally from all the others. Either way 1/N
// of the keys move.
func TestConsistentHashMovesTheKeysOfTheNodeThatLeft(t *testing.T) {
	for n := 2; n <= 5; n++ {
		all := balancetest.Candidates(n)
		before := assignKeys(t, all, nil)
		for gone := range n {
			rest := slices.Delete(slices.Clone(all), gone, gone+1)
			after := assignKeys(t, rest, nil)
			moved := 0
			var to []string
			for k := range before {
				if before[k] == all[gone].ID() {
					moved++
					to = append(to, after[k])
					continue
				}
				if before[k] != after[k] {
					t.Fatalf("key %d moved from %s to %s when %s left", k, before[k], after[k], all[gone].ID())
				}
			}
			require.InDelta(t, 1/float64(n), float64(moved)/keys, 0.02)
			for id, share := range shares(to) { // and they spread evenly over the others
				require.InDelta(t, 1/float64(n-1), share, 0.05, id)
			}
		}
	}
}

// Skipping a candidate, for example because it is behind, has the same effect as removing it: a key's second
// choice is the same either way.
func TestConsistentHashTreatsSkippingLikeRemoval(t *testing.T) {
	all := balancetest.Candidates(4)
	require.Equal(t,
		assignKeys(t, slices.Delete(slices.Clone(all), 1, 2), nil),
		assignKeys(t, all, func(id string) bool { return id == "n1" }))
}

// Proxies agree even if they list the nodes in another order. The next version must agree too, or every cache
// is cold after an upgrade.
func TestConsistentHashIsTheSameEverywhere(t *testing.T) {
	all := balancetest.Candidates(5)
	reversed := slices.Clone(all)
	slices.Reverse(reversed)
	require.Equal(t, assignKeys(t, all, nil), assignKeys(t, reversed, nil))

	p := balance.NewConsistentHash().Build(all)
	var got []int
	for k := range 12 {
		i, _ := p.Pick(fmt.Sprint("customer-", k), nil)
		got = append(got, i)
	}
	require.Equal(t, []int{2, 0, 0, 3, 2, 1, 0, 2, 2, 4, 2, 0}, got)
}

func TestConsistentHashUsesRoundRobinWithoutAKey(t *testing.T) {
	requireRoundRobin(t, balance.NewConsistentHash())
}
