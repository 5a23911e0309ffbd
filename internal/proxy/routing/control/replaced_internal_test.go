package control

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

func TestWhenAClusterCountsAsReplaced(t *testing.T) {
	for name, tc := range map[string]struct {
		voters      int
		ownResponds bool
		foreign     string // cluster/node at each address
		want        string
	}{
		"an outage":                       {voters: 3},
		"a stray node in an outage":       {voters: 3, foreign: "b/n1"},
		"a stray node at two addresses":   {voters: 3, foreign: "b/n1 b/n1"},
		"stray nodes of two clusters":     {voters: 3, foreign: "b/n1 c/n2"},
		"a node of our cluster remains":   {voters: 3, ownResponds: true, foreign: "b/n1 b/n2"},
		"a majority":                      {voters: 3, foreign: "b/n1 b/n2", want: "b"},
		"new names, beside a stray node":  {voters: 3, foreign: "c/n0 b/x b/y", want: "b"},
		"a minority":                      {voters: 5, foreign: "b/n1 b/n2"},
		"a smaller cluster":               {voters: 7, foreign: "b/n0 b/n1 b/n2", want: "b"},
		"the only node":                   {voters: 1, foreign: "b/n0", want: "b"},
		"a stray node, the only one down": {voters: 1, foreign: "b/x"},
	} {
		t.Run(name, func(t *testing.T) {
			l := &loop{}
			for i := range tc.voters {
				l.peers.list = append(l.peers.list, &nodev1.Peer{Id: fmt.Sprintf("n%d.00000000", i), Voter: true})
			}
			members := []*member{{link: &link{identified: tc.ownResponds}}}
			seeds := map[string]*seed{"closed": {}}
			for i, node := range strings.Fields(tc.foreign) {
				k := &link{}
				k.otherCluster, k.otherName, _ = strings.Cut(node, "/")
				k.isSuccessor = true
				members = append(members, &member{link: k})
				seeds[fmt.Sprint(i)] = &seed{link: k}
			}
			require.Equal(t, tc.want, l.replacement(members), "found by gossip")
			l.seeds = seeds
			require.Equal(t, tc.want, l.replacement(members[:1]), "found by DNS")
		})
	}
}
