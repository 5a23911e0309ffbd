package harness

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

func TestLeaderHasNoSuccessor(t *testing.T) {
	peers := []*nodev1.Peer{{Id: "a", Voter: true}, {Id: "b", Voter: true}, {Id: "c", Voter: true}, {Id: "learner"}}
	answerOf := func(id string, term uint64, leader string) answer {
		stats := &nodev1.StatsResponse{NodeId: id, State: "follower", Term: term, LeaderId: leader, Ready: true, Peers: peers}
		if id == leader {
			stats.State = "leader"
		}
		return answer{&Node{Name: id}, stats}
	}
	unready, foreign := answerOf("b", 3, "b"), answerOf("c", 9, "x")
	unready.stats.Ready, foreign.stats.ClusterId = false, "other"

	for name, tc := range map[string]struct {
		answers []answer // in the order of their arrival
		frozen  int      // further nodes, whose answers never arrive
		want    string   // empty: no leader
	}{
		"all agree":                            {answers: []answer{answerOf("b", 2, "a"), answerOf("c", 2, "a"), answerOf("a", 2, "a")}, want: "a"},
		"the deposed leader answers first":     {answers: []answer{answerOf("a", 2, "a"), answerOf("c", 3, "b"), answerOf("b", 3, "b")}, want: "b"},
		"the successor is not ready":           {answers: []answer{answerOf("a", 2, "a"), unready, answerOf("c", 3, "b")}},
		"the successor does not answer":        {answers: []answer{answerOf("a", 2, "a"), {}, answerOf("c", 3, "b")}},
		"a voter may have elected another":     {answers: []answer{answerOf("a", 2, "a"), {}, answerOf("c", 3, "")}},
		"a learner makes no majority":          {answers: []answer{answerOf("a", 2, "a"), answerOf("learner", 2, "a")}, frozen: 2},
		"a follower is frozen":                 {answers: []answer{answerOf("a", 2, "a"), answerOf("b", 2, "a")}, frozen: 1, want: "a"},
		"an isolated node has a later term":    {answers: []answer{answerOf("c", 9, ""), answerOf("a", 2, "a"), answerOf("b", 2, "a")}, want: "a"},
		"another cluster has a later term":     {answers: []answer{foreign, answerOf("a", 2, "a"), answerOf("b", 2, "a")}, want: "a"},
		"the leader is the only one that runs": {answers: []answer{answerOf("a", 2, "a")}, want: "a"},
		"no node runs":                         {},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				answers := make(chan answer, len(tc.answers)+tc.frozen)
				for _, a := range tc.answers {
					answers <- a
				}
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				began := time.Now()
				leader, err := awaitLeader(ctx, answers)
				if tc.want == "" {
					require.Error(t, err)
					return
				}
				require.NoError(t, err)
				require.Equal(t, tc.want, leader.Name)
				require.Zero(t, time.Since(began), "awaitLeader does not wait for further answers")
			})
		})
	}
}
