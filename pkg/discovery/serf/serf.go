package serf

import (
	"context"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/pkg/discovery"
)

// Member is one member as gossip describes it.
type Member = membership.Member

// The source lists the members that have RoleStorage and have not Left.
const (
	RoleStorage = membership.RoleStorage
	Alive       = membership.Alive
	Failed      = membership.Failed
	Left        = membership.Left
)

// Gossip is what the source needs of a gossip pool.
type Gossip interface {
	// Members returns all members. The source does not change the slice.
	Members() []Member
	// Changes returns a channel that is closed when Members changes.
	Changes() <-chan struct{}
}

// Source follows a Gossip.
type Source struct{ gossip Gossip }

// New returns a Source that follows g.
func New(g Gossip) *Source { return &Source{gossip: g} }

// Run implements discovery.Source. It sends nothing while no storage member is known.
func (s *Source) Run(ctx context.Context, up chan<- []discovery.Node) error {
	sender := discovery.NewSender(up)
	for {
		// The channel is taken before the members, or a change in between would be missed.
		changed := s.gossip.Changes()
		if err := sender.SendIfChanged(ctx, nodes(s.gossip.Members())); err != nil {
			return err
		}
		if err := wait.For(ctx, changed); err != nil {
			return err
		}
	}
}

func nodes(members []Member) []discovery.Node {
	var set []discovery.Node
	for _, m := range members {
		if m.Role == RoleStorage && m.State != Left {
			set = append(set, discovery.Node{ID: m.ID, RPCAddr: m.RPCAddr})
		}
	}
	return discovery.Set(set)
}
