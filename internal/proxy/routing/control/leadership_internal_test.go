package control

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// leaderReport is one report of a node about the leader.
type leaderReport struct {
	from   string
	term   uint64
	leader string
}

func TestLeadership(t *testing.T) {
	for _, c := range []struct {
		name    string
		reports []leaderReport
		term    uint64
		leader  string // empty: there is no leader, and calls are held
	}{
		{"no node has reported", nil, 0, ""},
		{"a single report", []leaderReport{{"a", 3, "b"}}, 3, "b"},
		{"the higher term wins", []leaderReport{{"a", 3, "b"}, {"c", 4, "c"}}, 4, "c"},
		{"a lower term changes nothing", []leaderReport{{"c", 4, "c"}, {"a", 3, "b"}}, 4, "c"},
		{"within a term a named leader overrides reports of none", []leaderReport{{"a", 3, ""}, {"b", 3, "b"}, {"c", 3, ""}}, 3, "b"},
		{"a higher term without a leader clears the leader", []leaderReport{{"a", 3, "b"}, {"c", 4, ""}}, 4, ""},
		{"a report of a lower term does not restore the leader", []leaderReport{{"a", 3, "b"}, {"c", 4, ""}, {"b", 3, "b"}}, 4, ""},
		{"a leaderless term gets a leader", []leaderReport{{"a", 3, "b"}, {"c", 4, ""}, {"a", 4, "a"}}, 4, "a"},
		{"a leader resigns", []leaderReport{{"a", 3, "b"}, {"b", 3, ""}}, 3, ""},
		{"a resignation overrides the reports of other nodes", []leaderReport{{"a", 3, "b"}, {"b", 3, ""}, {"a", 3, "b"}, {"c", 3, "b"}}, 3, ""},
		{"a leader withdraws a report that it sent before it won", []leaderReport{{"a", 3, "b"}, {"b", 3, ""}, {"b", 3, "b"}}, 3, "b"},
		{"a new term clears a resignation", []leaderReport{{"a", 3, "b"}, {"b", 3, ""}, {"a", 4, "b"}}, 4, "b"},
		{"a report without a sender is not a resignation", []leaderReport{{"a", 3, "b"}, {"", 3, ""}}, 3, "b"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var l leadership
			for _, s := range c.reports {
				require.False(t, l.observe(s.from, s.term, s.leader))
			}
			require.Equal(t, c.term, l.term)
			require.Equal(t, c.leader, l.current())
		})
	}
}

func TestTwoLeadersOfOneTermAreAContradiction(t *testing.T) {
	var l leadership
	require.False(t, l.observe("a", 3, "b"))
	require.True(t, l.observe("a", 3, "c"))
	require.Equal(t, "b", l.current(), "one third-party report does not override another")
	require.True(t, l.observe("c", 3, "c"))
	require.Equal(t, "c", l.current(), "a node that names itself overrides a third-party report")
	require.True(t, l.observe("b", 3, "b"))
	require.Equal(t, "c", l.current())
	require.True(t, l.observe("a", 3, "b"))
	require.Equal(t, "c", l.current())
}
