package followers

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSuccessorsAreChosenByReachability(t *testing.T) {
	type cannot map[string][]string
	for name, tc := range map[string]struct {
		voters int
		cannot cannot // for each node that responds, the nodes that it cannot connect to
		want   []string
	}{
		"all nodes are connected":                               {3, cannot{"a": nil, "b": nil, "c": nil}, nil},
		"no follower can connect to the leader":                 {3, cannot{"a": nil, "b": {"a"}, "c": {"a"}}, []string{"b", "c"}},
		"one of two followers reaches the leader":               {3, cannot{"a": nil, "b": {"a"}, "c": nil}, nil},
		"no node can connect to another":                        {3, cannot{"a": nil, "b": {"a", "c"}, "c": {"a", "b"}}, nil},
		"one follower can connect to none":                      {3, cannot{"a": nil, "b": {"a", "c"}, "c": {"a"}}, []string{"c"}},
		"the third is down":                                     {3, cannot{"a": nil, "b": {"a", "c"}}, nil},
		"two nodes":                                             {2, cannot{"a": nil, "b": {"a"}}, nil},
		"three of five reach the leader":                        {5, cannot{"a": nil, "b": {"a"}, "c": {"a"}, "d": nil, "e": nil}, nil},
		"three of five cannot reach the leader":                 {5, cannot{"a": nil, "b": {"a"}, "c": {"a"}, "d": {"a"}, "e": nil}, []string{"b", "c", "d", "e"}},
		"of five, two are down and two cannot reach the leader": {5, cannot{"a": nil, "b": {"a", "d", "e"}, "c": {"a", "d", "e"}}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, tc.want, betterConnected("a", tc.voters, tc.cannot))
		})
	}
}
