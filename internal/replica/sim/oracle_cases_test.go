package sim

import (
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// Votes of term 23 may arrive after term 24 has committed an entry of term 22. The leader that they elect lacks that
// entry, which is not a violation.
func TestLeaderCompletenessUsesTheTermOfTheCommit(t *testing.T) {
	for by, want := range map[uint64]bool{22: false, 23: true, 24: true} {
		o := newOracle(newSimModel(1, 1))
		n := &simNode{id: "n2.00000001"}
		n.alive.Store(true)
		o.committedTerms, o.committedIn = []uint64{0, 22}, []uint64{0, by}
		o.checkStateChange(n, raft.Leader, 23)
		require.Equal(t, want, o.found == nil, "committed by term %d: %v", by, o.found)
	}
}

// A vote counts once it is stored. A vote that a crash lost was never given.
func TestAVoteCountsOnceItIsStored(t *testing.T) {
	const id, term = "n4.00000004", "\x00\x00\x00\x00\x00\x00\x00\x32"
	for name, tc := range map[string]struct {
		stored string // what the disk holds after the crash during its vote for itself
		want   string // the violated check
	}{
		"the vote was lost":       {"", ""},
		"the vote was stored":     {id, "one vote a term"},
		"another vote is on disk": {"n2.00000001", "vote and term stay"},
	} {
		t.Run(name, func(t *testing.T) {
			o := newOracle(newSimModel(1, 1))
			n := &simNode{id: id}
			n.alive.Store(true)
			stable := map[string]string{"CurrentTerm": term, "LastVoteTerm": term}
			open := func() {
				o.checkTermAndVote(id, o.shadow(id), func(key string) string { return stable[key] })
			}
			open()
			o.beforeSet(n, "LastVoteCand", id) // the node dies before this Set returns
			stable["LastVoteCand"] = tc.stored
			open()
			if o.found == nil {
				o.beforeSet(n, "LastVoteCand", "n10.00000002")
			}
			if tc.want == "" {
				require.Nil(t, o.found)
				return
			}
			require.NotNil(t, o.found)
			require.Equal(t, tc.want, o.found.check)
		})
	}
}
