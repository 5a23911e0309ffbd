package autopilot

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	lib "github.com/hashicorp/raft-autopilot"

	"github.com/logd-io/logd/internal/base/defaults"
	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/pkg/apierr"
)

// The defaults of Config.
const (
	DefaultUpdate        = time.Second
	DefaultReconcile     = time.Second
	DefaultStabilization = 5 * time.Second

	// maxContactAge is the longest time since a healthy node last heard from its leader. A node hears from it
	// several times in each heartbeat timeout.
	maxContactAge = 2 * time.Second
	// maxTrailingEntries is how many entries a healthy node may lack. Under load, that many are on their
	// way to a node that keeps up.
	maxTrailingEntries = 128
)

// Replica is the part of this node's replica that a Pilot uses.
type Replica interface {
	View() replica.View
	Changes() <-chan struct{}
	Stats() replica.Stats
	// Raft returns nil while Raft does not run.
	Raft() *raft.Raft
	// Promote gives a node a vote, if it is a non-voter.
	Promote(ctx context.Context, id string) error
	// Peers returns the configuration, which may be newer than the one in View.
	Peers() []replica.Peer
	// RemovePeerFrom removes a node permanently. It returns replica.ErrPeersChanged unless the configuration equals peers.
	RemovePeerFrom(ctx context.Context, id string, peers []replica.Peer) error
}

// Stats is what a node reports about itself.
type Stats struct {
	LastContact time.Duration // since the node heard from a leader; negative: never
	LastIndex   uint64
	LastTerm    uint64
	IsDiskLow   bool
}

// Config is what New needs.
type Config struct {
	ID      string // this node's id
	Replica Replica
	// Members returns what gossip knows.
	Members func() []membership.Member
	// Stats asks another node for its Stats.
	Stats func(ctx context.Context, id string) (Stats, error)

	Update        time.Duration // between checks of all nodes; 0: DefaultUpdate
	Reconcile     time.Duration // between promotions; 0: DefaultReconcile
	Stabilization time.Duration // how long a node must be healthy before its promotion; 0: DefaultStabilization

	KeepDead  bool          // keep dead servers until an operator removes them
	Grace     time.Duration // how long a server must be dead before its removal; 0: defaults.DeadServerGrace
	MinQuorum int           // removals leave at least this many healthy voters; 0: defaults.MinQuorum

	Logger hclog.Logger // nil: quiet
}

// Pilot promotes non-voters and removes dead servers while this node leads.
type Pilot struct {
	cfg   Config
	state atomic.Pointer[State] // nil while this node does not lead
}

// New returns a Pilot. It does nothing before Run.
func New(cfg Config) *Pilot {
	cfg.Update = cmp.Or(cfg.Update, DefaultUpdate)
	cfg.Reconcile = cmp.Or(cfg.Reconcile, DefaultReconcile)
	cfg.Stabilization = cmp.Or(cfg.Stabilization, DefaultStabilization)
	cfg.Grace = cmp.Or(cfg.Grace, defaults.DeadServerGrace)
	cfg.MinQuorum = cmp.Or(cfg.MinQuorum, defaults.MinQuorum)
	if cfg.Logger == nil {
		cfg.Logger = hclog.NewNullLogger()
	}
	return &Pilot{cfg: cfg}
}

// Run blocks until ctx ends, and works whenever this node leads. It returns nil.
func (p *Pilot) Run(ctx context.Context) error {
	for {
		changed := p.cfg.Replica.Changes()
		v := p.cfg.Replica.View()
		r := p.cfg.Replica.Raft()
		if v.IsLeader && r != nil {
			p.lead(ctx, r, v.Term)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

// lead runs the library while this node leads in that term. Each term gets a new instance, since
// the old one's knowledge of the nodes' health is out of date.
func (p *Pilot) lead(ctx context.Context, r *raft.Raft, term uint64) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer p.state.Store(nil)
	d := &delegate{cfg: p.cfg, stable: newStability(p.cfg.Stabilization), states: make(chan *lib.State, 1)}
	promote := func(id string) error {
		err := p.cfg.Replica.Promote(ctx, id)
		if !d.stable.packs.postpone(p.cfg.Logger, "promotion", id, err) {
			return err
		}
		return nil // after an error, the library would promote no other node
	}
	ap := lib.New(promoteOnlyRaft{r, promote}, d,
		lib.WithLogger(p.cfg.Logger),
		lib.WithUpdateInterval(p.cfg.Update),
		lib.WithReconcileInterval(p.cfg.Reconcile),
		lib.WithPromoter(d.stable),
	)
	ap.Start(ctx)
	dead := newCleanup(p.cfg.Grace, p.cfg.MinQuorum)
	probes := newProber(p.cfg.Stats)
	defer func() {
		cancel()
		probes.wait()
	}()
	for {
		changed := p.cfg.Replica.Changes()
		if v := p.cfg.Replica.View(); !v.IsLeader || v.Term != term {
			break
		}
		select {
		case <-changed:
			continue
		case st := <-d.states:
			p.clean(ctx, d, dead, probes, st)
			continue
		case <-ctx.Done():
		}
		break
	}
	<-ap.Stop()
}

// clean publishes the state that the library found, and removes servers that have been dead for
// too long.
func (p *Pilot) clean(ctx context.Context, d *delegate, dead *cleanup, probes *prober, st *lib.State) {
	now := time.Now()
	peers := p.cfg.Replica.Peers()
	dead.beginRound(now)
	servers := serversOf(peers, healthOf(st), func(id string, suspected bool) bool {
		if !suspected {
			probes.forget(id)
			return false
		}
		return probes.probe(ctx, id)
	})
	remove := dead.overdue(now, servers)
	p.state.Store(stateOf(now, peers, st, d, dead))
	if p.cfg.KeepDead {
		return
	}
	for _, id := range remove {
		if !d.stable.packs.isDue(id) {
			continue
		}
		// The decision is valid only for these peers. After an operator's removal, a second one could cost the quorum.
		err := p.cfg.Replica.RemovePeerFrom(ctx, id, peers)
		isPostponed := d.stable.packs.postpone(p.cfg.Logger, "removal", id, err)
		if isPostponed || errors.Is(err, replica.ErrPeersChanged) {
			return // the next round decides again
		}
		if err != nil && (errors.Is(err, apierr.OutcomeUnknown{}) || ctx.Err() != nil) {
			p.cfg.Logger.Warn("a dead server may have been removed", "node", id, "err", err)
			return
		}
		if err != nil {
			p.cfg.Logger.Error("a dead server could not be removed", "node", id, "err", err)
			return
		}
		p.cfg.Logger.Warn("autopilot removes a dead server: gossip does not see it alive, it has not responded for longer than dead_server_grace, and the other servers can replace it",
			"node", id, "dead_for", time.Since(dead.deadSince[id]).Round(time.Second), "grace", p.cfg.Grace,
			"healthy_voters", healthyVoters(servers), "min_quorum", p.cfg.MinQuorum)
		peers = slices.DeleteFunc(peers, func(peer replica.Peer) bool { return peer.ID == id })
	}
}

func healthyVoters(servers []server) (n int) {
	for _, s := range servers {
		if s.voter && s.healthy {
			n++
		}
	}
	return n
}

func healthOf(st *lib.State) map[string]*lib.ServerState {
	health := make(map[string]*lib.ServerState, len(st.Servers))
	for id, s := range st.Servers {
		health[string(id)] = s
	}
	return health
}
