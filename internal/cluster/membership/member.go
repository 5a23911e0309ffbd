package membership

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/serf/serf"
)

// Role is the kind of process that a member claims to be.
type Role string

// The roles in gossip. Clients and admins are never members.
const (
	RoleStorage Role = "storage"
	RoleProxy   Role = "proxy"
)

// State is how gossip sees a member.
type State int

// The states of a member.
const (
	Alive  State = iota + 1
	Failed       // does not respond, and did not leave
	Left         // has left, or an operator removed it
)

func (s State) String() string {
	switch s {
	case Alive:
		return "alive"
	case Failed:
		return "failed"
	case Left:
		return "left"
	}
	return "state " + strconv.Itoa(int(s))
}

// Member is one member as gossip describes it. It is comparable.
type Member struct {
	ID         string
	Role       Role
	State      State
	RPCAddr    string // host:port that the member announces; the host may be a DNS name
	GossipAddr string // ip:port
	HasState   bool   // is, or was, part of a Raft group
	Expect     int    // bootstrap_expect; 0: does not bootstrap
	Draining   bool   // is about to stop
	DiskLow    bool   // its disk is below the reserve
	Version    string
	Cluster    string // uuid; empty: in no cluster yet
	Policy     string // the digest of a node's access policy; empty: unknown
}

// memberOf converts a member of Serf. It fails if the member lacks valid logd tags.
func memberOf(m serf.Member) (Member, error) {
	var state State
	switch m.Status {
	case serf.StatusAlive:
		state = Alive
	case serf.StatusLeaving, serf.StatusLeft:
		// If a leaving member dies, Serf counts it as left, too.
		state = Left
	case serf.StatusFailed:
		state = Failed
	default:
		return Member{}, fmt.Errorf("member %s: state %q", m.Name, m.Status)
	}
	role, tags, err := decodeTags(m.Tags)
	if err != nil {
		return Member{}, fmt.Errorf("member %s: %w", m.Name, err)
	}
	return Member{
		ID: m.Name, Role: role, State: state,
		RPCAddr:    tags.RPCAddr,
		GossipAddr: gossipAddr(&m),
		HasState:   tags.HasState, Expect: tags.Expect, Draining: tags.Draining, DiskLow: tags.DiskLow,
		Version: tags.Version, Cluster: tags.Cluster, Policy: tags.Policy,
	}, nil
}

// gossipAddr returns the ip:port at which m gossips.
func gossipAddr(m *serf.Member) string {
	return net.JoinHostPort(m.Addr.String(), strconv.Itoa(int(m.Port)))
}

func sortMembers(ms []Member) {
	slices.SortFunc(ms, func(a, b Member) int { return strings.Compare(a.ID, b.ID) })
}

// Participant is what a node uses of a *Gossip. A standalone node and tests in virtual time have their own.
type Participant interface {
	Run(context.Context) error
	Members() []Member
	Changes() <-chan struct{}
	Unanswered() []string
	Refused() error
	SetTags(func(*Tags))
	Forget(id string) error
}
