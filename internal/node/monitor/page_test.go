package monitor

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/process/adminpage"
	"github.com/logd-io/logd/internal/replica"
)

// Every other node distinguishes a node that came back without its data from one that joins for the
// first time, even if gossip has forgotten the old id.
func TestSetOldIDs(t *testing.T) {
	const oldID, newID = "n2.00000002", "n2.aaaaaaaa"
	peers := []replica.Peer{{ID: "n1.00000001", Voter: true}, {ID: oldID, Voter: true}}
	n := func(id, state string) Member { return Member{ID: id, Role: "storage", State: state} }
	for name, tt := range map[string]struct {
		members []Member
		want    string
	}{
		"back without its data":           {[]Member{n(newID, "alive"), n("n1.00000001", "alive"), n(oldID, "failed")}, oldID},
		"gossip has forgotten the old id": {[]Member{n(newID, "alive"), n("n1.00000001", "alive")}, oldID},
		"two live nodes with one name":    {[]Member{n(newID, "alive"), n(oldID, "alive")}, ""},
		"the new id has failed too":       {[]Member{n(newID, "failed"), n(oldID, "failed")}, ""},
		"a node with another name":        {[]Member{n("n3.00000003", "alive"), n(oldID, "failed")}, ""},
		"a proxy of that name":            {[]Member{{ID: newID, Role: "proxy", State: "alive"}}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			setOldIDs(tt.members, peers)
			require.Equal(t, tt.want, tt.members[0].OldID)
			for _, m := range tt.members[1:] {
				require.Empty(t, m.OldID)
			}
		})
	}
	state, tone := memberState(Member{ID: newID, State: "alive", OldID: oldID})
	require.Contains(t, state, "remove-peer "+oldID)
	require.Equal(t, adminpage.Warn, tone)
}
