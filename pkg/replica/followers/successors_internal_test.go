package followers

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSuccessorsAreChosenByReachability(t *testing.T) {
	type cannot map[string][]string
	for name, tc := range map[string]struct {
		voters int
		cannot cannot // for each node that answers, the nodes that it cannot connect to
		want   []string
	}{
		"all is well":                             {3, cannot{"a": nil, "b": nil, "c": nil}, nil},
		"no follower can connect to the leader":   {3, cannot{"a": nil, "b": {"a"}, "c": {"a"}}, []string{"b", "c"}},
		"one of two followers can":                {3, cannot{"a": nil, "b": {"a"}, "c": nil}, nil},
		"no node can connect to another":          {3, cannot{"a": nil, "b": {"a", "c"}, "c": {"a", "b"}}, nil},
		"one follower can connect to none":        {3, cannot{"a": nil, "b": {"a", "c"}, "c": {"a"}}, []string{"c"}},
		"the third is down":                       {3, cannot{"a": nil, "b": {"a", "c"}}, nil},
		"two nodes":                               {2, cannot{"a": nil, "b": {"a"}}, nil},
		"a majority of five can":                  {5, cannot{"a": nil, "b": {"a"}, "c": {"a"}, "d": nil, "e": nil}, nil},
		"a majority of five cannot":               {5, cannot{"a": nil, "b": {"a"}, "c": {"a"}, "d": {"a"}, "e": nil}, []string{"b", "c", "d", "e"}},
		"a majority of five cannot, and two down": {5, cannot{"a": nil, "b": {"a", "d", "e"}, "c": {"a", "d", "e"}}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, tc.want, better("a", tc.voters, tc.cannot))
		})
	}
}
