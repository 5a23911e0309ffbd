package membership_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/internal/testutil"
)

// A node that comes back at another address before the others have missed it keeps running, and all
// members find it there.
func TestANodeMoves(t *testing.T) {
	t.Parallel()
	n1 := start(t, config("n1", membership.RoleStorage))
	join := func(id string) *testMember {
		cfg := config(id, membership.RoleStorage)
		cfg.RetryJoin = []string{n1.Addr()}
		return start(t, cfg)
	}
	n2, n3 := join("n2"), join("n3")
	others := []*testMember{n1, n3}
	for _, g := range others {
		awaitMembers(t, g, "n1:alive", "n2:alive", "n3:alive")
	}
	old := n2.Addr()
	require.NoError(t, n2.stop())
	n2 = join("n2")
	require.NotEqual(t, old, n2.Addr())
	for _, g := range append(others, n2) {
		testutil.EventuallyOn(t, timeout, g.Changes, func() error {
			if m := find(g, "n2"); m.State != membership.Alive || m.GossipAddr != n2.Addr() {
				return fmt.Errorf("n2 is %s at %s, not alive at %s", m.State, m.GossipAddr, n2.Addr())
			}
			return nil
		})
		awaitMembers(t, g, "n1:alive", "n2:alive", "n3:alive")
	}
	require.Empty(t, n2.ended)
}

// Two processes have the same id. Config.Ask decides which of them ends, whether or not UDP works.
func TestTwoProcessesWithOneID(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		response membership.Answer
		ends     bool
	}{
		"the other process is stronger":       {membership.Stronger, true},
		"the other process is weaker":         {membership.Weaker, false},
		"no process answers":                  {membership.NoAnswer, false},
		"both addresses lead to this process": {membership.Myself, false},
	} {
		for _, withoutUDP := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, without UDP %v", name, withoutUDP), func(t *testing.T) {
				n1 := start(t, config("n1", membership.RoleStorage))
				n1.DropPackets(withoutUDP)
				cfg := config("n2", membership.RoleStorage)
				cfg.RetryJoin = []string{n1.Addr()}
				cfg.Tags.RPCAddr = "n2.example:8400"
				n2 := start(t, cfg)
				n2.DropPackets(withoutUDP)
				awaitMembers(t, n1, "n1:alive", "n2:alive")
				asked := make(chan membership.Claim, 100)
				cfg.Tags.RPCAddr = "copy.example:8400"
				cfg.Ask = func(_ context.Context, c membership.Claim) membership.Answer {
					select {
					case asked <- c:
					default:
					}
					return tc.response
				}
				second, err := membership.Open(cfg)
				require.NoError(t, err)
				second.DropPackets(withoutUDP)
				got := run(t, second)
				claim := <-asked
				require.False(t, withoutUDP && claim.Gossips)
				claim.Gossips = false // a busy machine may lose all pings
				require.Equal(t, membership.Claim{Addr: n2.Addr(), RPCAddr: "n2.example:8400"}, claim)
				if tc.ends {
					err := <-got.ended
					var conflict *membership.ConflictError
					require.ErrorAs(t, err, &conflict)
					require.Equal(t, membership.ConflictError{ID: "n2", Addr: n2.Addr()}, *conflict)
					require.ErrorContains(t, err, "name conflict")
				} else {
					_, err := got.Join([]string{n1.Addr()}) // the second process learns of the conflict again
					require.NoError(t, err)
					require.Empty(t, got.ended)
				}
				require.Empty(t, n2.ended)
				require.Equal(t, n2.Addr(), find(n1, "n2").GossipAddr)
			})
		}
	}
}
