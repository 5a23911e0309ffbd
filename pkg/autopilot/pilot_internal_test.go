package autopilot

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	lib "github.com/hashicorp/raft-autopilot"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/replica"
)

// contested is a configuration from which an operator removes a node just before the pilot does.
type contested struct {
	Replica
	peers      []replica.Peer
	byOperator string
}

func (c *contested) Peers() []replica.Peer { return slices.Clone(c.peers) }

func (c *contested) RemovePeerFrom(_ context.Context, id string, peers []replica.Peer) error {
	c.drop(c.byOperator)
	if !slices.Equal(peers, c.peers) {
		return replica.ErrPeersChanged
	}
	c.drop(id)
	return nil
}

func (c *contested) drop(id string) {
	c.peers = slices.DeleteFunc(c.peers, func(p replica.Peer) bool { return p.ID == id })
}

func TestCleanupKeepsMinQuorumBesideAnotherRemoval(t *testing.T) {
	for name, tc := range map[string]struct {
		healthy, dead, byOperator string // each letter is a voter
		rounds                    int
		want                      string
	}{
		"too few would be left":   {"abc", "x", "c", 2, "abx"},
		"the next round retries":  {"abcd", "x", "d", 2, "abc"},
		"one round removes twice": {"abcde", "xy", "", 1, "abcde"},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				c := &contested{byOperator: tc.byOperator}
				p := New(Config{Replica: c, Grace: time.Second, MinQuorum: 3})
				dead := newCleanup(p.cfg.Grace, p.cfg.MinQuorum)
				st := &lib.State{Servers: map[raft.ServerID]*lib.ServerState{}}
				for i, id := range tc.healthy + tc.dead {
					c.peers = append(c.peers, replica.Peer{ID: string(id), Voter: true})
					st.Servers[raft.ServerID(id)] = &lib.ServerState{Health: lib.ServerHealth{Healthy: i < len(tc.healthy)}}
					dead.voters[string(id)] = 1 // so that only minQuorum keeps a dead server
				}
				quiet := newSilence(func(context.Context, string) (Stats, error) { return Stats{}, errors.New("gone") })
				for range 2 + tc.rounds { // the first asks the dead servers, and the second begins their grace
					p.clean(t.Context(), &delegate{stable: newStability(time.Second)}, dead, quiet, st)
					quiet.wait()
					time.Sleep(p.cfg.Grace)
				}
				var left string
				for _, peer := range c.peers {
					left += peer.ID
				}
				require.Equal(t, tc.want, left)
			})
		})
	}
}
