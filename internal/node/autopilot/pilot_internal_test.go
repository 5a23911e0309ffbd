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

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/packer"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/apierr"
)

// racingReplica is a fake replica from whose configuration an operator removes a node just before the pilot does.
type racingReplica struct {
	Replica
	peers      []replica.Peer
	byOperator string
	failures   []error // the results of the first removals
}

func (c *racingReplica) Peers() []replica.Peer { return slices.Clone(c.peers) }

func (c *racingReplica) RemovePeerFrom(_ context.Context, id string, peers []replica.Peer) error {
	c.drop(c.byOperator)
	if !slices.Equal(peers, c.peers) {
		return replica.ErrPeersChanged
	}
	if len(c.failures) > 0 {
		err := c.failures[0]
		c.failures = c.failures[1:]
		return err
	}
	c.drop(id)
	return nil
}

func (c *racingReplica) drop(id string) {
	c.peers = slices.DeleteFunc(c.peers, func(p replica.Peer) bool { return p.ID == id })
}

func TestCleanupKeepsMinQuorumBesideAnotherRemoval(t *testing.T) {
	for name, tc := range map[string]struct {
		healthy, dead, byOperator string // each letter is a voter
		rounds                    int
		failures                  []error
		want                      string
	}{
		"too few would be left":   {"abc", "x", "c", 2, nil, "abx"},
		"the next round retries":  {"abcd", "x", "d", 2, nil, "abc"},
		"one round removes twice": {"abcde", "xy", "", 1, nil, "abcde"},
		"a removal fails twice":   {"abc", "x", "", 3, []error{apierr.Draining{}, apierr.OutcomeUnknown{}}, "abc"},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				c, log := &racingReplica{byOperator: tc.byOperator, failures: tc.failures}, new(testutil.Log)
				p := New(Config{Replica: c, Grace: time.Second, MinQuorum: 3, Logger: hclog.New(&hclog.LoggerOptions{Output: log})})
				dead := newCleanup(p.cfg.Grace, p.cfg.MinQuorum)
				st := &lib.State{Servers: map[raft.ServerID]*lib.ServerState{}}
				for i, id := range tc.healthy + tc.dead {
					c.peers = append(c.peers, replica.Peer{ID: string(id), Voter: true})
					st.Servers[raft.ServerID(id)] = &lib.ServerState{Health: lib.ServerHealth{Healthy: i < len(tc.healthy)}}
					dead.voters[string(id)] = 1 // so that only minQuorum keeps a dead server
				}
				probes := newProber(func(context.Context, string) (Stats, error) { return Stats{}, errors.New("gone") })
				for range 2 + tc.rounds { // round 1 asks the dead servers, and round 2 begins their grace period
					p.clean(t.Context(), &delegate{stable: newStability(time.Second)}, dead, probes, st)
					probes.wait()
					time.Sleep(p.cfg.Grace)
				}
				var left string
				for _, peer := range c.peers {
					left += peer.ID
				}
				require.Equal(t, tc.want, left)
				require.Len(t, log.With("autopilot removes a dead server"), len(tc.healthy+tc.dead)-len(left+tc.byOperator))
				if tc.failures != nil {
					require.Len(t, log.With("could not be removed"), 1)
					require.Len(t, log.With("may have been removed"), 1)
				}
			})
		})
	}
}

func TestARemovalWaitsForPacksAndSparesALowDisk(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		lacking := &packer.LackingError{Nodes: []string{"b"}}
		c, log := &racingReplica{failures: []error{lacking, lacking}}, new(testutil.Log)
		p := New(Config{Replica: c, Grace: time.Second, Logger: hclog.New(&hclog.LoggerOptions{Output: log})})
		d, dead := &delegate{stable: newStability(time.Second)}, newCleanup(p.cfg.Grace, p.cfg.MinQuorum)
		d.lowDisks.Store(&[]string{"c"})
		st := &lib.State{Healthy: true, Servers: map[raft.ServerID]*lib.ServerState{}}
		for _, id := range "abcx" {
			c.peers = append(c.peers, replica.Peer{ID: string(id), Voter: true})
			st.Servers[raft.ServerID(id)] = &lib.ServerState{Health: lib.ServerHealth{Healthy: id != 'x'}}
		}
		probes := newProber(func(context.Context, string) (Stats, error) { return Stats{}, errors.New("gone") })
		for _, want := range []int{4, 3} {
			for range 10 {
				p.clean(t.Context(), d, dead, probes, st)
				probes.wait()
				time.Sleep(time.Second)
			}
			require.Len(t, c.peers, want)
		}
		require.Len(t, log.With("waits for packs"), 1)
		require.Empty(t, log.With("could not be removed"))
		require.False(t, p.State().Healthy || p.State().Servers[2].Healthy)
	})
}
