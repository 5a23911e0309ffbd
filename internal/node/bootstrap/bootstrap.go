package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
	"uuid"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/base/observe/loglimit"
)

// Peer is another storage node as gossip describes it. Nodes that have left gossip are not peers.
type Peer struct {
	ID       string
	Expect   int    // its bootstrap_expect; 0: it only joins clusters
	HasState bool   // is, or was, in a cluster
	Cluster  string // uuid, if known
	Alive    bool
}

// Peers is what gossip knows. Its methods do not block.
type Peers interface {
	Peers() []Peer
	Changes() <-chan struct{} // closed when Peers changes
}

// Asker asks another node for its promise, once. It returns nil only if the node has made it, and
// a *RefusedError only if the node has refused.
type Asker interface {
	Promise(ctx context.Context, id string, p Promise) error
}

// Replica is the part of this node's Raft that bootstrap uses.
type Replica interface {
	HasState() bool
	// Bind durably binds the node to the cluster. A repeated call is harmless.
	Bind(uuid string) error
	Bootstrap(ctx context.Context, uuid string, servers []string) error
	Changes() <-chan struct{} // closed at the next change, also of HasState
}

// Config is what New needs.
type Config struct {
	ID      string
	Expect  int // bootstrap_expect; 0: this node never bootstraps and makes no promise
	Store   *Store
	Replica Replica
	Peers   Peers
	Asker   Asker
	// Unanswered returns the configured addresses at which no node has responded yet. A node whose Expect is 1 waits
	// until that list is empty. It needs no other node's promise, so only this wait keeps it from beginning a second
	// cluster beside an existing one. Nil stands for an empty list.
	Unanswered func() []string
	// Bound returns the uuid this node is bound to, "" for none; nil: always "".
	Bound func() string

	Retry   time.Duration // between two rounds of requests; 0: 500 ms. After a refusal, ten times as long
	Settle  time.Duration // how long there may be too many candidates before Run reports it; 0: 10 s
	NewUUID func() string // nil: random
	// OnWaitReason is called whenever Run's reason for waiting changes. It must not block. It may be nil.
	OnWaitReason func(reason string)
	Logger       hclog.Logger // nil: quiet
}

// Bootstrap is one node's part in beginning a cluster.
type Bootstrap struct {
	cfg Config
	log hclog.Logger
	// granting is held while a promise is checked and made, so that the checks still hold when it
	// is made.
	granting sync.Mutex
	reported string           // the reason that was reported last; used only by Run
	repeats  loglimit.Repeats // limits repeated log lines; used only by Run
}

// New returns a Bootstrap whose Grant may be called at once.
func New(cfg Config) *Bootstrap {
	if cfg.Bound == nil {
		cfg.Bound = func() string { return "" }
	}
	if cfg.Unanswered == nil {
		cfg.Unanswered = func() []string { return nil }
	}
	if cfg.Retry <= 0 {
		cfg.Retry = 500 * time.Millisecond
	}
	if cfg.Settle <= 0 {
		// Gossip detects a dead node in less time than this.
		cfg.Settle = 10 * time.Second
	}
	if cfg.NewUUID == nil {
		cfg.NewUUID = func() string { return uuid.New().String() }
	}
	if cfg.OnWaitReason == nil {
		cfg.OnWaitReason = func(string) {}
	}
	if cfg.Logger == nil {
		cfg.Logger = hclog.NewNullLogger()
	}
	return &Bootstrap{cfg: cfg, log: cfg.Logger}
}

// Grant makes the promise that another node asks for. When it returns nil, the promise is on disk
// and the node is bound to the cluster. The caller has checked that the request comes from the
// initiator. A refusal is final: *PromisedError, *HasStateError, *ExpectError or *InvalidError.
func (b *Bootstrap) Grant(_ context.Context, cluster, initiator string, servers []string) error {
	p := Promise{Cluster: cluster, Initiator: initiator, Servers: servers}
	if err := p.check(); err != nil {
		return err
	}
	if !slices.Contains(servers, b.cfg.ID) {
		return &InvalidError{fmt.Sprintf("%s is not one of %q", b.cfg.ID, servers)}
	}
	if len(servers) != b.cfg.Expect {
		return &ExpectError{ID: initiator, Expect: len(servers), Wanted: b.cfg.Expect}
	}
	if initiator == b.cfg.ID {
		return &InvalidError{"the initiator is this node, which does not ask itself for a promise"}
	}
	b.granting.Lock()
	defer b.granting.Unlock()
	// A node with state refuses even a promise that it has made before. The initiator sends state only after it has
	// bootstrapped, so an initiator that asks again has lost its own state.
	if b.cfg.Replica.HasState() {
		return &HasStateError{ID: b.cfg.ID, Cluster: b.cfg.Bound()}
	}
	_, hadPromised := b.cfg.Store.Promised()
	if bound := b.cfg.Bound(); !hadPromised && bound != "" && bound != cluster {
		// A cluster has accepted this node, and its entries are on their way. A promise would put the node in two.
		return &HasStateError{ID: b.cfg.ID, Cluster: bound}
	}
	// The promise is on disk before the response. After a crash, the node could otherwise promise a second cluster (F1).
	if err := b.cfg.Store.Make(p); err != nil {
		return err
	}
	if !hadPromised {
		b.log.Info("promised", "node", b.cfg.ID, "cluster", cluster, "initiator", initiator, "servers", servers)
	}
	return b.cfg.Replica.Bind(cluster)
}

// Run blocks until this node has Raft state, and then returns nil. Either this node bootstraps, or it waits for the
// initiator to do so. Run also returns nil if the node needs no bootstrap: if Config.Expect is 0, or if the node is
// bound to a cluster without having made a promise. It returns a *PeerStateError if there are nodes with state, since
// this one can only join them, and context.Cause(ctx) if ctx ends.
//
// If only an operator can decide (too many candidates, different values of bootstrap_expect, a refused promise), Run
// reports that and keeps trying. So a misconfigured node makes no other node exit, and once it is corrected, no other
// node needs a restart.
func (b *Bootstrap) Run(ctx context.Context) error {
	if b.cfg.Expect <= 0 {
		return nil
	}
	retry := time.NewTimer(b.cfg.Retry)
	defer retry.Stop()
	var tooManySince time.Time // since when there have been too many candidates; zero: there are not
	var granted []string       // the nodes that have promised since Run began
	for {
		peers := b.cfg.Peers.Changes()
		raft := b.cfg.Replica.Changes()
		if b.cfg.Replica.HasState() {
			return nil
		}
		pause := b.cfg.Retry
		p, promised := b.cfg.Store.Promised()
		switch {
		case promised && p.Initiator == b.cfg.ID:
			var refused error
			granted, refused = b.requestPromises(ctx, p, granted)
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			// A majority is not enough: a server that has not promised could begin another cluster (F2).
			if len(granted) == len(p.Servers)-1 {
				return b.bootstrapCluster(ctx, p)
			}
			if refused != nil {
				b.warn(fmt.Sprintf("%v; this node has promised itself to %s", refused, p))
				pause *= 10
				// Do not retry on changes in gossip: only time or an operator can end a refusal.
				peers = nil
				break
			}
			b.inform(b.missingPromises(p, granted))
		case promised:
			// A crash may have come between the promise and the binding.
			if err := b.cfg.Replica.Bind(p.Cluster); err != nil {
				return err
			}
			b.inform(fmt.Sprintf("promised to %s; waiting for it to bootstrap the cluster. If %s will never come back, %s", p, p.Initiator, howToForget(p)))
		case b.cfg.Bound() != "":
			return nil
		default:
			unreached := b.cfg.Unanswered() // read before Peers, so that Peers includes all nodes that have responded
			servers, err := candidatesOf(b.cfg.ID, b.cfg.Expect, b.cfg.Peers.Peers())
			var exists *PeerStateError
			var tooMany *TooManyError
			switch {
			case errors.As(err, &exists):
				return err
			case errors.As(err, &tooMany):
				// One of the candidates may have died, and gossip may not know it yet.
				if tooManySince.IsZero() {
					tooManySince = time.Now()
				}
				if time.Since(tooManySince) >= b.cfg.Settle {
					b.warn(err.Error())
				}
			case err != nil:
				b.warn(err.Error())
			case len(servers) < b.cfg.Expect:
				b.inform(fmt.Sprintf("waiting for nodes to bootstrap a cluster with: bootstrap_expect is %d, and %d without state are here (%s)",
					b.cfg.Expect, len(servers), strings.Join(servers, ", ")))
			case b.cfg.Expect == 1 && len(unreached) > 0:
				b.warn(fmt.Sprintf("bootstrap_expect is 1, and no node has responded yet at %s: this node waits, because a cluster may already exist there. "+
					"If there are no nodes there yet, take them out of retry_join until there are", strings.Join(unreached, ", ")))
			case servers[0] == b.cfg.ID:
				if err := b.initiate(servers); err != nil {
					return err
				}
				continue // with the promise that initiate made, or that Grant made in between
			default:
				b.inform(fmt.Sprintf("all expected nodes are here (%s); waiting for %s to ask for this node's promise",
					strings.Join(servers, ", "), servers[0]))
			}
			if tooMany == nil {
				tooManySince = time.Time{}
			}
		}
		retry.Reset(pause)
		select {
		case <-peers:
		case <-raft:
		case <-retry.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// inform reports what this node waits for.
func (b *Bootstrap) inform(reason string) { b.report(hclog.Info, reason) }

// warn reports a problem that only an operator can solve.
func (b *Bootstrap) warn(reason string) { b.report(hclog.Warn, reason) }

// report passes a new reason to Config.OnWaitReason. It logs a new reason at once, and repeats it at growing intervals.
func (b *Bootstrap) report(level hclog.Level, reason string) {
	if b.reported != reason {
		b.reported = reason
		b.cfg.OnWaitReason(reason)
	}
	if b.repeats.Allow(reason) {
		b.log.Log(level, "no cluster yet", "node", b.cfg.ID, "why", reason)
	}
}

// missingPromises returns a text that names the nodes whose promises are missing. It also says
// what to do if one of them has lost its data, because a node cannot promise under an id that it
// lost.
func (b *Bootstrap) missingPromises(p Promise, granted []string) string {
	var missing []string
	for _, id := range p.Servers {
		if id != b.cfg.ID && !slices.Contains(granted, id) {
			missing = append(missing, id)
		}
	}
	return fmt.Sprintf("initiated %s; waiting for the promise of %s. If one of them will never come back (its data is gone), %s",
		p, strings.Join(missing, ", "), howToForget(p))
}

// howToForget returns the instructions to give up a cluster that can no longer begin.
func howToForget(p Promise) string {
	return fmt.Sprintf("stop all of %s, run 'logd bootstrap forget' on each, and start them again", strings.Join(p.Servers, ", "))
}

// candidatesOf returns the candidates in ascending order: this node and the others that could begin a
// cluster with it. If there are exactly expect candidates, the first is the initiator. candidatesOf
// returns an error if only an operator can decide.
func candidatesOf(self string, expect int, peers []Peer) ([]string, error) {
	var stateful []Peer
	for _, p := range peers {
		if p.ID != self && p.HasState {
			stateful = append(stateful, p) // also if it seems dead: it may only be cut off
		}
	}
	if len(stateful) > 0 {
		slices.SortFunc(stateful, func(a, b Peer) int { return strings.Compare(a.ID, b.ID) })
		return nil, &PeerStateError{Peers: stateful}
	}
	candidates := []string{self}
	for _, p := range peers {
		if p.ID == self || !p.Alive || p.Expect == 0 {
			continue
		}
		if p.Expect != expect {
			return nil, &ExpectError{ID: p.ID, Expect: p.Expect, Wanted: expect}
		}
		candidates = append(candidates, p.ID)
	}
	slices.Sort(candidates)
	candidates = slices.Compact(candidates)
	if len(candidates) > expect {
		// If the nodes chose among the candidates, two disjoint choices could each begin a cluster.
		return nil, &TooManyError{Expect: expect, Candidates: candidates}
	}
	return candidates, nil
}

// initiate makes this node's own promise to a new cluster, unless it has made another one or
// joined a cluster meanwhile.
func (b *Bootstrap) initiate(servers []string) error {
	b.granting.Lock()
	defer b.granting.Unlock()
	// Check again under the lock, since Grant may have made another promise after Run looked.
	if _, promised := b.cfg.Store.Promised(); promised || b.cfg.Replica.HasState() || b.cfg.Bound() != "" {
		return nil
	}
	p := Promise{Cluster: b.cfg.NewUUID(), Initiator: b.cfg.ID, Servers: servers}
	if err := b.cfg.Store.Make(p); err != nil {
		return err
	}
	b.log.Info("initiating a cluster", "node", b.cfg.ID, "cluster", p.Cluster, "servers", servers)
	return nil
}

// requestPromises asks all nodes that have not promised yet, at the same time. It returns the nodes that have
// promised, and the refusals.
func (b *Bootstrap) requestPromises(ctx context.Context, p Promise, granted []string) ([]string, error) {
	type response struct {
		id  string
		err error
	}
	responses := make(chan response, len(p.Servers)) // buffered, so that no goroutine blocks
	asked := 0
	for _, id := range p.Servers {
		if id == b.cfg.ID || slices.Contains(granted, id) {
			continue
		}
		asked++
		go func() { responses <- response{id, b.cfg.Asker.Promise(ctx, id, p)} }()
	}
	var refusals []*RefusedError
	for range asked {
		a := <-responses
		var refusal *RefusedError
		switch {
		case a.err == nil:
			granted = append(granted, a.id)
		case errors.As(a.err, &refusal):
			refusals = append(refusals, refusal)
		default:
			b.log.Debug("no response to the request for a bootstrap promise yet", "peer", a.id, "err", a.err)
		}
	}
	// Sort them, so that the same refusals give the same text.
	slices.SortFunc(refusals, func(a, b *RefusedError) int { return strings.Compare(a.Peer, b.Peer) })
	var refused error
	for _, refusal := range refusals {
		refused = errors.Join(refused, refusal)
	}
	return granted, refused
}

// bootstrapCluster bootstraps the cluster after every server has promised.
func (b *Bootstrap) bootstrapCluster(ctx context.Context, p Promise) error {
	if err := b.cfg.Replica.Bootstrap(ctx, p.Cluster, p.Servers); err != nil {
		return fmt.Errorf("bootstrap %s: %w", p, err)
	}
	b.log.Info("bootstrapped", "node", b.cfg.ID, "cluster", p.Cluster, "servers", p.Servers)
	return nil
}
