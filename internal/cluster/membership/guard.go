package membership

import (
	"fmt"

	"github.com/hashicorp/serf/serf"
)

// ForeignError refuses a member of another cluster.
type ForeignError struct{ Member, Cluster, Own string }

func (e *ForeignError) Error() string {
	return fmt.Sprintf("member %s is in cluster %s, this node's data is of cluster %s", e.Member, e.Cluster, e.Own)
}

// Refused returns a *ForeignError for the member that was refused last because it is in another
// cluster. It returns nil if there was none.
func (g *Gossip) Refused() error {
	if err := g.refused.Load(); err != nil {
		return err
	}
	return nil
}

// guard refuses members without valid logd tags, and members of another cluster that happens to use the same label and
// key. Serf calls it for every "alive" message, including messages that other members forward.
type guard struct {
	g       *Gossip
	ownAddr string // ip:port that the guarded Serf announces
}

func (d guard) NotifyMerge(members []*serf.Member) error {
	// Serf also calls NotifyMerge with the complete member list of an exchange. Refusing that list because of one bad
	// member would keep out the good members. Accepting it is safe, since Serf also calls NotifyMerge for each member
	// alone.
	if len(members) != 1 {
		return nil
	}
	m := members[0]
	if m.Name == d.g.id {
		addr := gossipAddr(m)
		if addr == d.ownAddr {
			return nil
		}
		d.g.claim(Claim{Addr: addr, RPCAddr: m.Tags[tagRPCAddr]})
		return fmt.Errorf("%s is at %s, and not at %s", m.Name, d.ownAddr, addr) // makes Serf ignore the address
	}
	_, tags, err := decodeTags(m.Tags)
	if err != nil {
		return fmt.Errorf("member %s: %w", m.Name, err)
	}
	own := d.g.wanted.Load().Cluster
	// A new node has no cluster yet, and could never join one if it were refused.
	if own != "" && tags.Cluster != "" && own != tags.Cluster {
		err := &ForeignError{Member: m.Name, Cluster: tags.Cluster, Own: own}
		old := d.g.refused.Swap(err)
		if old == nil || *old != *err {
			d.g.log.Warn("refused a member of another cluster", "err", err)
		}
		return err
	}
	return nil
}
