package balance_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/logd-io/logd/internal/testutil/balancetest"
	"github.com/logd-io/logd/pkg/balance"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestConformance(t *testing.T) {
	for _, name := range balance.Names() {
		t.Run(name, func(t *testing.T) {
			balancetest.Suite{
				New: func() balance.Policy {
					p, err := balance.ByName(name)
					require.NoError(t, err)
					return p
				},
				Empty: name == balance.NameLeader,
			}.Run(t)
		})
	}
}

func TestEveryNamedPolicyExists(t *testing.T) {
	for _, name := range balance.Names() {
		p, err := balance.ByName(name)
		require.NoError(t, err)
		require.Equal(t, name, p.Name())
	}
	_, err := balance.ByName("astrology")
	var unknown *balance.UnknownPolicyError
	require.ErrorAs(t, err, &unknown)
	require.Equal(t, "astrology", unknown.Name)
	require.ErrorContains(t, err, "consistent_hash, leader, least_request, round_robin")
}

// counts picks n times and returns how often each candidate was chosen.
func counts(t *testing.T, p balance.Picker, candidates, n int, skip func(string) bool) []int {
	t.Helper()
	got := make([]int, candidates)
	for range n {
		i, ok := p.Pick("", skip)
		require.True(t, ok)
		got[i]++
	}
	return got
}

func TestRoundRobinIsEven(t *testing.T) {
	p := balance.NewRoundRobin().Build(balancetest.Candidates(3))
	require.Equal(t, []int{100, 100, 100}, counts(t, p, 3, 300, nil))
}

// requireRoundRobin fails unless pol spreads picks without a key evenly, although each pick has a new picker.
func requireRoundRobin(t *testing.T, pol balance.Policy) {
	t.Helper()
	got := make([]int, 3)
	for range 300 {
		i, ok := pol.Build(balancetest.Candidates(3)).Pick("", nil)
		require.True(t, ok)
		got[i]++
	}
	require.Equal(t, []int{100, 100, 100}, got)
}

// While a cluster changes, the proxy builds a new routing table and a new picker several times a second. The rotation
// must not restart each time.
func TestRoundRobinContinuesAcrossPickers(t *testing.T) {
	requireRoundRobin(t, balance.NewRoundRobin())
}

// A candidate that every call skips, a follower that is behind for instance, does
// not double the load of the one next to it.
func TestRoundRobinIsEvenWithSkippedCandidates(t *testing.T) {
	for _, c := range []struct {
		skip []string
		want []int
	}{
		{[]string{"n0"}, []int{0, 400, 400, 400}},
		{[]string{"n3"}, []int{400, 400, 400, 0}},
		{[]string{"n0", "n1"}, []int{0, 0, 600, 600}},
		{[]string{"n0", "n2"}, []int{0, 600, 0, 600}},
		{[]string{"n0", "n2", "n3"}, []int{0, 1200, 0, 0}},
	} {
		p := balance.NewRoundRobin().Build(balancetest.Candidates(4))
		got := counts(t, p, 4, 1200, func(id string) bool { return slices.Contains(c.skip, id) })
		require.Equal(t, c.want, got, "%v are skipped", c.skip)
	}
}

func BenchmarkPick(b *testing.B) {
	for _, name := range balance.Names() {
		b.Run(name, func(b *testing.B) {
			pol, err := balance.ByName(name)
			require.NoError(b, err)
			p := pol.Build(balancetest.Candidates(4))
			skip := func(string) bool { return false }
			b.ReportAllocs()
			for b.Loop() {
				p.Pick("a key of some length", skip)
			}
		})
	}
}
