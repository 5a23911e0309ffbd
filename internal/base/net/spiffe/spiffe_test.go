package spiffe

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRulesThatAreRefused(t *testing.T) {
	for want, lists := range map[string][]string{
		"write client=<id>":        {"", "spiffe://d/a", "root=spiffe://d/a", "storage=spiffe://d/a", "client/web=spiffe://d/*", "storage/a/b=spiffe://d/a"},
		"a wildcard cannot grant":  {"admin=spiffe://d/ns/ops/sa/*", "storage/n1=spiffe://d/*"},
		"one whole segment":        {"client", "client=spiffe://*/a", "client=spiffe://d/a*", "client=spiffe://d/**", "admin=spiffe://d/?", "admin=spiffe://d/[a-z]"},
		"an id is spiffe://":       {"client=spiffe://d", "client=spiffe://D/a", "client=spiffe://d/a/", "client=spiffe://d/a/../b", "client=spiffe://d:1/a"},
		"never applies":            {"proxy=spiffe://d/*,admin=spiffe://d/a", "proxy=spiffe://d/*/*,client=spiffe://d/a/*", "client=spiffe://d/a,proxy=spiffe://d/a"},
		"name the same node":       {"storage/n=spiffe://d/a,storage/n=spiffe://d/b"},
		"exceeds the limit of 400": {"client=spiffe://d/" + strings.Repeat("a", maxID)},
	} {
		for _, list := range lists {
			_, err := Parse(strings.Split(list, ","))
			require.ErrorContains(t, err, want, list)
		}
	}
}

// checkRule compares a rule with a plain comparison of segments, and returns whether it matched.
func checkRule(t *testing.T, text, id string) bool {
	t.Helper()
	rules, err := Parse([]string{text})
	if err != nil || CheckID(id) != nil {
		return false
	}
	r := rules[0]
	want := slices.EqualFunc(strings.Split(r.pattern, "/"), strings.Split(id, "/"), func(p, s string) bool {
		return p == s || p == "*" && r.Role != "admin" && r.Role != "storage"
	})
	require.Equal(t, want, r.Matches(id), "%q for %q", text, id)
	return want
}

func TestARuleMatchesWholeSegments(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	pick := func(from ...string) string { return from[random.IntN(len(from))] }
	id := func() string {
		return Prefix + pick("d", "d.e") + pick("/a", "/ab", "/*") + pick("", "/a", "/A", "/*", "*", "/", "/..", "/a/b", "/?")
	}
	matched := 0
	for range 20_000 {
		if checkRule(t, pick("client=", " proxy = ", "admin=", "storage/n=")+id(), id()) {
			matched++
		}
	}
	require.Greater(t, matched, 100)
}

func FuzzRule(f *testing.F) {
	f.Add("proxy=spiffe://d/ns/*/sa/*", "spiffe://d/ns/shop/sa/web")
	f.Add("storage/n1=spiffe://d/a", "spiffe://d/a")
	f.Fuzz(func(t *testing.T, text, id string) { checkRule(t, text, id) })
}
