package serf_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/discoverytest"
	"github.com/logd-io/logd/pkg/discovery"
	"github.com/logd-io/logd/pkg/discovery/serf"
)

func TestMain(m *testing.M) { testutil.VerifyMain(m) }

var _ serf.Gossip = (*membership.Gossip)(nil)

// gossip is a membership whose members the test sets.
type gossip struct {
	*testutil.List[membership.Member]
}

func newGossip(ms ...membership.Member) *gossip { return &gossip{testutil.NewList(ms...)} }

func (g *gossip) Members() []membership.Member { return g.Items() }

func storage(id string, s membership.State) membership.Member {
	return membership.Member{ID: id, Role: membership.RoleStorage, State: s, RPCAddr: id + ".example:8400"}
}

func TestConformance(t *testing.T) {
	discoverytest.Suite{
		New: func(*testing.T) discovery.Source {
			return serf.New(newGossip(storage("b", membership.Alive), storage("a", membership.Alive)))
		},
		First: []discovery.Node{{ID: "a", RPCAddr: "a.example:8400"}, {ID: "b", RPCAddr: "b.example:8400"}},
	}.Run(t)
}

func TestTheSourceListsAliveAndFailedStorageMembers(t *testing.T) {
	noAddress := storage("mute", membership.Alive)
	noAddress.RPCAddr = "" // not able to serve
	g := newGossip()       // no members yet: the source sends nothing
	next := discoverytest.Follow(t, serf.New(g), 30*time.Second)

	g.Set(
		storage("alive", membership.Alive),
		storage("failed", membership.Failed),
		storage("left", membership.Left),
		membership.Member{ID: "proxy", Role: membership.RoleProxy, State: membership.Alive, RPCAddr: "proxy.example:8410"},
		noAddress,
	)
	want := []discovery.Node{{ID: "alive", RPCAddr: "alive.example:8400"}, {ID: "failed", RPCAddr: "failed.example:8400"}}
	require.Equal(t, want, next())

	// If gossip loses all members, the source sends nothing rather than an empty set. It does not repeat
	// an unchanged set either.
	g.Set()
	g.Set(storage("alive", membership.Failed), storage("failed", membership.Alive))
	g.Set(storage("alive", membership.Alive))
	require.Equal(t, want[:1], next())
}
