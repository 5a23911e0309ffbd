package agent

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/internal/adminpage"
	"github.com/logd-io/logd/pkg/replica"
)

// Every other node distinguishes a node that came back without its data from one that joins for the
// first time, even if gossip has forgotten the old id.
func TestSetOldIDs(t *testing.T) {
	const was, is = "n2.00000002", "n2.aaaaaaaa"
	peers := []replica.Peer{{ID: "n1.00000001", Voter: true}, {ID: was, Voter: true}}
	n := func(id, state string) Member { return Member{ID: id, Role: "storage", State: state} }
	for name, tt := range map[string]struct {
		members []Member
		want    string
	}{
		"back":                     {[]Member{n(is, "alive"), n("n1.00000001", "alive"), n(was, "failed")}, was},
		"back, and forgotten":      {[]Member{n(is, "alive"), n("n1.00000001", "alive")}, was},
		"two live nodes of a name": {[]Member{n(is, "alive"), n(was, "alive")}, ""},
		"gone again":               {[]Member{n(is, "failed"), n(was, "failed")}, ""},
		"another one":              {[]Member{n("n3.00000003", "alive"), n(was, "failed")}, ""},
		"a proxy of that name":     {[]Member{{ID: is, Role: "proxy", State: "alive"}}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			setOldIDs(tt.members, peers)
			require.Equal(t, tt.want, tt.members[0].OldID)
			for _, m := range tt.members[1:] {
				require.Empty(t, m.OldID)
			}
		})
	}
	state, tone := memberState(Member{ID: is, State: "alive", OldID: was})
	require.Contains(t, state, "remove-peer "+was)
	require.Equal(t, adminpage.Warn, tone)
}
