package autopilot

import (
	"fmt"
	"strings"
	"testing"
	"time"

	lib "github.com/hashicorp/raft-autopilot"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/replica"
)

// look describes a cluster at one moment, with one letter per server: V is a healthy voter, v an unhealthy
// one, d a dead one, n a live non-voter and x a dead one. A dot is a server that is not in the configuration.
func look(s string) []server {
	var servers []server
	for i, r := range s {
		if r == '.' {
			continue
		}
		servers = append(servers, server{
			id:    fmt.Sprintf("n%d", i+1),
			voter: strings.ContainsRune("Vvd", r), healthy: strings.ContainsRune("Vn", r), dead: strings.ContainsRune("dx", r),
		})
	}
	return servers
}

func TestCleanupRemovesDeadServersOnlyWhenSafe(t *testing.T) {
	const grace = 10 * time.Minute
	type moment struct {
		after   time.Duration
		servers string
		remove  string
	}
	for name, moments := range map[string][]moment{
		"no voter replaces it": {{0, "VVV", ""}, {0, "VVd", ""}, {time.Hour, "VVd", ""}},
		"a voter replaces it":  {{0, "VVV", ""}, {0, "VVd", ""}, {time.Minute, "VVdn", ""}, {time.Minute, "VVdV", ""}, {8 * time.Minute, "VVdV", "n3"}},
		"it comes back in time": {
			{0, "VVV", ""}, {0, "VVdV", ""}, {grace - 1, "VVdV", ""}, {0, "VVvV", ""}, {1, "VVdV", ""}, {grace - 1, "VVdV", ""}, {1, "VVdV", "n3"},
		},
		"ill is not dead":                {{0, "VVV", ""}, {0, "VVvV", ""}, {time.Hour, "VVvV", ""}},
		"the replacement is ill":         {{0, "VVV", ""}, {0, "VVdv", ""}, {time.Hour, "VVdv", ""}},
		"four of five do not suffice":    {{0, "VVVVV", ""}, {0, "VVVVd", ""}, {time.Hour, "VVVVd", ""}},
		"two of five, one replaced":      {{0, "VVVVV", ""}, {0, "VVVdd", ""}, {time.Hour, "VVVddV", ""}},
		"two of five, both replaced":     {{0, "VVVVV", ""}, {0, "VVVdd", ""}, {time.Hour, "VVVddVV", "n4 n5"}},
		"a new leader, three of four":    {{0, "VVdV", ""}, {grace, "VVdV", "n3"}},
		"a new leader, four of five":     {{0, "VVVVd", ""}, {grace, "VVVVd", ""}},
		"a new leader, two of three":     {{0, "VVd", ""}, {grace, "VVd", ""}},
		"a new leader, five of six":      {{0, "VVVVdV", ""}, {grace, "VVVVdV", "n5"}},
		"never below the quorum":         {{0, "VV", ""}, {0, "Vd", ""}, {time.Hour, "VdV", ""}},
		"two of five go at once":         {{0, "VVV", ""}, {0, "VddV", ""}, {0, "VddVV", ""}, {grace, "VddVV", "n2 n3"}},
		"at most (n-1)/2":                {{0, "VVV", ""}, {0, "dddVVV", ""}, {grace, "dddVVV", "n1 n2"}, {0, "..dVVV", "n3"}},
		"non-voters need no replacement": {{0, "VVVn", ""}, {0, "VVVx", ""}, {grace, "VVVx", "n4"}},
		"non-voters go where few remain": {{0, "Vx", ""}, {grace, "Vx", "n2"}},
		"a removed one counts no more":   {{0, "VVV", ""}, {0, "ddVVVVV", ""}, {grace, "ddVVVVV", "n1 n2"}, {0, "..VVVVV", ""}},
		"the longest dead first":         {{0, "VVVV", ""}, {0, "VVVd", ""}, {1, "VVdd", ""}, {0, "VVddVV", ""}, {grace, "VVddVV", "n4 n3"}},
	} {
		t.Run(name, func(t *testing.T) {
			c, now := newCleanup(grace, 3), time.Unix(1, 0)
			for i, m := range moments {
				now = now.Add(m.after)
				require.Equal(t, m.remove, strings.Join(c.overdue(now, look(m.servers)), " "), "moment %d: %s", i+1, m.servers)
			}
		})
	}
}

// A server is dead if it is unhealthy, gossip does not see it alive, and it is silent. Only servers that meet
// the first two conditions are asked.
func TestADeadServerIsUnhealthySilentAndNotAliveInGossip(t *testing.T) {
	const id = "n1.00000001"
	for name, tt := range map[string]struct {
		gossip                lib.NodeStatus
		healthy, asked, quiet bool
		dead                  bool
	}{
		"failed, and silent":           {gossip: lib.NodeFailed, asked: true, quiet: true, dead: true},
		"failed, and answers":          {gossip: lib.NodeFailed, asked: true},
		"gossip does not know it":      {gossip: lib.NodeUnknown, asked: true, quiet: true, dead: true},
		"gossip has not seen it yet":   {gossip: lib.NodeUnknown, asked: true},
		"alive in gossip, but silent":  {gossip: lib.NodeAlive, quiet: true},
		"healthy when it was last met": {gossip: lib.NodeUnknown, healthy: true, quiet: true},
	} {
		t.Run(name, func(t *testing.T) {
			health := map[string]*lib.ServerState{id: {Server: lib.Server{NodeStatus: tt.gossip}, Health: lib.ServerHealth{Healthy: tt.healthy}}}
			servers := serversOf([]replica.Peer{{ID: id, Voter: true}}, health, func(of string, missed bool) bool {
				require.Equal(t, id, of)
				require.Equal(t, tt.asked, missed)
				return missed && tt.quiet
			})
			require.Equal(t, []server{{id: id, voter: true, healthy: tt.healthy, dead: tt.dead}}, servers)
		})
	}
}

// cleanup forgets a server that has left the configuration.
func TestCleanupForgets(t *testing.T) {
	c := newCleanup(time.Minute, 3)
	c.overdue(time.Unix(1, 0), look("VVVdd"))
	c.overdue(time.Unix(2, 0), look("VVV"))
	require.Empty(t, c.since)
	require.Len(t, c.voters, 3)
	c.overdue(time.Unix(3, 0), look(".VV"))
	require.Len(t, c.voters, 2)
}

// A leader whose process was paused does not know what happened meanwhile, so the grace period of dead servers begins
// again.
func TestAPausedLeaderRestartsTheGracePeriod(t *testing.T) {
	const grace = time.Minute
	c, now := newCleanup(grace, 3), time.Unix(1, 0)
	step := func(d time.Duration) []string {
		now = now.Add(d)
		c.beginRound(now)
		return c.overdue(now, look("VVVd"))
	}
	for range 50 {
		require.Empty(t, step(time.Second))
	}
	require.Empty(t, step(time.Hour))
	for range 59 {
		require.Empty(t, step(time.Second))
	}
	require.Equal(t, []string{"n4"}, step(time.Second))
}
