package autopilot

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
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
	refusals   int // the number of removals that fail first
}

func (c *contested) Peers() []replica.Peer { return slices.Clone(c.peers) }

func (c *contested) RemovePeerFrom(_ context.Context, id string, peers []replica.Peer) error {
	c.drop(c.byOperator)
	if !slices.Equal(peers, c.peers) {
		return replica.ErrPeersChanged
	}
	if c.refusals > 0 {
		c.refusals--
		return replica.ErrDraining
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
		rounds, refusals          int
		want                      string
	}{
		"too few would be left":   {"abc", "x", "c", 2, 0, "abx"},
		"the next round retries":  {"abcd", "x", "d", 2, 0, "abc"},
		"one round removes twice": {"abcde", "xy", "", 1, 0, "abcde"},
		"a removal fails once":    {"abc", "x", "", 2, 1, "abc"},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				c, log := &contested{byOperator: tc.byOperator, refusals: tc.refusals}, new(testutil.Log)
				p := New(Config{Replica: c, Grace: time.Second, MinQuorum: 3, Logger: hclog.New(&hclog.LoggerOptions{Output: log})})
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
				require.Len(t, log.With("a dead server leaves"), len(tc.healthy+tc.dead)-len(left+tc.byOperator))
				require.Len(t, log.With("could not be removed"), tc.refusals)
			})
		})
	}
}
