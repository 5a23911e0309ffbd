package agent

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/observe/loglimit"
	"github.com/logd-io/logd/internal/wait"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/bootstrap"
	"github.com/logd-io/logd/pkg/membership"
)

// joinInterval is the time between two attempts to join.
const joinInterval = time.Second

// openPromises reads the promise that this node has made, if any.
//
// A promise always contains the id of the node that made it. If this node's id is missing, the
// promise is from before 'logd bootstrap forget', which removes the id and was interrupted.
// openPromises then completes that command. Otherwise this node would wait for a cluster that
// does not know its new id.
func (a *Agent) openPromises() error {
	store, err := bootstrap.Open(a.deps.FS, a.cfg.DataDir)
	var damaged *bootstrap.CorruptError
	if errors.As(err, &damaged) && a.replica.View().ClusterID != "" {
		// A node that is bound to a cluster makes no other promise, so it does not need this one
		// any more.
		a.logger.Warn("this node removes its damaged promise file; it already belongs to a cluster and does not need the file",
			"node", a.id, "cluster", a.replica.View().ClusterID, "err", err)
		store, err = bootstrap.Discard(a.deps.FS, a.cfg.DataDir)
	}
	if err != nil {
		return fmt.Errorf("open the promise in %s: %w", filepath.Clean(a.cfg.DataDir), err)
	}
	a.promises = store
	p, ok := store.Promised()
	if !ok || slices.Contains(p.Servers, a.id) || a.replica.HasState() {
		return nil
	}
	if bound := a.replica.View().ClusterID; bound != "" && bound != p.Cluster {
		return nil // this node has joined another cluster since
	}
	// Remove the promise last, as the command does, so that an interruption repeats all of this.
	if err := a.replica.Unbind(p.Cluster); err != nil {
		return fmt.Errorf("forget the promise in %s: %w", filepath.Clean(a.cfg.DataDir), err)
	}
	if err := store.Forget(); err != nil {
		return fmt.Errorf("forget the promise in %s: %w", filepath.Clean(a.cfg.DataDir), err)
	}
	a.logger.Warn("removed a promise of this node's old id, which an interrupted 'logd bootstrap forget' had left",
		"node", a.id, "cluster", p.Cluster, "servers", p.Servers)
	return nil
}

func (a *Agent) openBootstrap() error {
	a.boot = bootstrap.New(bootstrap.Config{
		ID: a.id, Expect: a.cfg.BootstrapExpect,
		Store: a.promises, Replica: a.replica, Peers: gossipPeers{a}, Asker: promiseAsker{a},
		Unanswered:   a.gossip.Unanswered,
		Bound:        func() string { return a.replica.View().ClusterID },
		OnWaitReason: a.setWaitReason,
		Logger:       a.logger.Named("bootstrap"),
	})
	return nil
}

// enterCluster brings a node without state into a cluster: either it begins one together with others, or
// it joins an existing one. Then enterCluster blocks until ctx ends, and checks whether this node was
// removed.
func (a *Agent) enterCluster(ctx context.Context) error {
	if p, ok := a.promises.Promised(); ok && a.cfg.BootstrapExpect > 0 && len(p.Servers) != a.cfg.BootstrapExpect && a.replica.HasState() {
		a.logger.Info("bootstrap_expect has no effect: this node is in a cluster", "node", a.id,
			"bootstrap_expect", a.cfg.BootstrapExpect, "began_with", len(p.Servers))
	}
	if a.cfg.BootstrapExpect > 0 && !a.replica.HasState() {
		err := a.boot.Run(ctx)
		var exists *bootstrap.PeerStateError
		switch {
		case err == nil:
		case ctx.Err() != nil:
			return nil //nolint:nilerr // the node is stopping
		case errors.As(err, &exists):
			a.logger.Info("a cluster exists already; joining it", "node", a.id, "why", err)
			a.setWaitReason(err.Error())
		default:
			return err
		}
	}
	if err := a.joinUntilAccepted(ctx); err != nil {
		return err
	}
	a.detectRemoval(ctx)
	return nil
}

// leaderCheckInterval is how often a node with Raft state checks that it knows a leader. If it knows none in two checks
// in a row, it asks other nodes whether it still belongs to the cluster.
const leaderCheckInterval = 5 * time.Second

// detectRemoval finds out whether this node was removed from the configuration while it was down or cut off. No other
// node reports the removal, and the configuration in this node's own log still lists this node. So while this node
// hears from no leader, it sends a Join, which changes nothing for a node that is in the configuration.
func (a *Agent) detectRemoval(ctx context.Context) {
	tick := time.NewTicker(leaderCheckInterval)
	defer tick.Stop()
	leaderless := false
	var repeats loglimit.Repeats
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		wasLeaderless := leaderless
		if leaderless = a.replica.View().LeaderID == ""; !leaderless {
			if a.removalReason.Swap(nil) != nil {
				a.notifyReadiness()
			}
		}
		if !wasLeaderless || !leaderless {
			continue
		}
		for _, m := range a.gossip.Members() {
			if !a.isJoinable(m) {
				continue
			}
			_, err := a.join(ctx, m.ID)
			if info, _ := apierr.From(err); err == nil || info.Reason != apierr.ReasonInvalid {
				continue // this node is still a member, or the other node does not know
			}
			why := fmt.Sprintf("refused by %s: %s", m.ID, operatorText(err))
			if old := a.removalReason.Swap(&why); old == nil {
				a.notifyReadiness()
			}
			if repeats.Allow(why) {
				a.logger.Error("this node is not part of the cluster any more", "node", a.id, "through", m.ID, "err", operatorText(err))
			}
			break
		}
	}
}

// isJoinable returns whether this node can send a Join to m: m is another live storage node with Raft state, so it can
// name the leader. A member at this node's own address does not count. It is the id that this node had before it lost
// its data, which gossip still remembers.
func (a *Agent) isJoinable(m membership.Member) bool {
	return m.ID != a.id && m.Role == membership.RoleStorage && m.State == membership.Alive && m.HasState &&
		m.RPCAddr != "" && m.RPCAddr != a.address(a.id)
}

// witnesses returns the other nodes of this node's cluster that, according to gossip, are alive and have Raft state.
func (a *Agent) witnesses() (ids []string) {
	cluster := a.replica.View().ClusterID
	for _, m := range a.gossip.Members() {
		if a.isJoinable(m) && m.Cluster == cluster {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// refusal is the reason why a node could not join, and the node that reported it.
type refusal struct {
	through string
	err     error
}

// isMoreInformative reports whether r is more informative than an earlier refusal. A leader's decision is more
// informative than the answer of a node that knows no leader.
func (r refusal) isMoreInformative(was refusal) bool {
	return was.err == nil || r.isDecision() && !was.isDecision()
}

func (r refusal) isDecision() bool {
	info, _ := apierr.From(r.err)
	denied := apierr.PermissionDenied{}
	return info.Reason == apierr.ReasonInvalid || errors.As(info.Err(), &denied)
}

// operatorText returns the text of err for an operator. It removes the prefix that gRPC adds to another node's message,
// and the name of the invalid request field, which means nothing to an operator.
func operatorText(err error) string {
	var call interface {
		error
		GRPCStatus() *status.Status
	}
	if !errors.As(err, &call) {
		return err.Error()
	}
	info, _ := apierr.From(call)
	message := info.Message
	if invalid := (apierr.Invalid{}); errors.As(info.Err(), &invalid) {
		message = invalid.Why
	}
	return strings.Replace(err.Error(), call.Error(), message, 1)
}

// joinUntilAccepted asks the nodes of the cluster to add this node, until it has Raft state.
// Repeated requests change nothing.
func (a *Agent) joinUntilAccepted(ctx context.Context) error {
	tick := time.NewTicker(joinInterval)
	defer tick.Stop()
	var repeats loglimit.Repeats
	for !a.replica.HasState() {
		gossip, raft := a.gossip.Changes(), a.replica.Changes()
		asked, accepted := false, false
		var why refusal
		for _, m := range a.gossip.Members() {
			if !a.isJoinable(m) {
				continue
			}
			asked = true
			cluster, err := a.join(ctx, m.ID)
			if err == nil {
				err = a.replica.Bind(cluster)
			}
			if accepted = err == nil; accepted {
				break
			}
			if r := (refusal{m.ID, err}); r.isMoreInformative(why) {
				why = r
			}
		}
		switch {
		case accepted:
			a.setWaitReason("accepted by the cluster, waiting for the leader's first entries")
		case asked:
			a.setWaitReason(fmt.Sprintf("join through %s: %s", why.through, operatorText(why.err)))
			if ctx.Err() == nil && repeats.Allow(why.err.Error()) {
				a.logger.Warn("not taken in yet", "node", a.id, "through", why.through, "err", operatorText(why.err))
			}
		default:
			what := "waiting for a node of a cluster to show up in gossip (retry_join)" + a.failedNodesText()
			a.setWaitReason(what)
			if repeats.Allow(what) {
				a.logger.Info("no cluster yet", "node", a.id, "why", what)
			}
		}
		select {
		case <-gossip:
		case <-raft:
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
	return nil
}

// failedNodesText returns a text that names the failed nodes with state that gossip knows.
func (a *Agent) failedNodesText() string {
	var gone []string
	for _, m := range a.gossip.Members() {
		if m.ID != a.id && m.Role == membership.RoleStorage && m.State == membership.Failed && m.HasState {
			gone = append(gone, m.ID)
		}
	}
	if len(gone) == 0 {
		return ""
	}
	return "; nodes with state that do not answer: " + strings.Join(gone, ", ") +
		". This node begins no cluster beside theirs: start one of them, or see 'logd recover'. If all their data is lost, restart every node and proxy that remembers them, all at the same time"
}

// setWaitReason sets what this node waits for, which /readyz shows.
func (a *Agent) setWaitReason(what string) {
	if before := a.waitReason.Swap(&what); before != nil && *before == what {
		return
	}
	a.notifyReadiness()
}

// notifyReadiness makes Follow check readiness again.
func (a *Agent) notifyReadiness() { wait.Wake(a.readiness) }

func (a *Agent) currentWaitReason() string {
	if s := a.waitReason.Load(); s != nil {
		return *s
	}
	return "just started"
}

// gossipPeers adapts gossip to the interface bootstrap.Peers.
type gossipPeers struct{ *Agent }

func (p gossipPeers) Changes() <-chan struct{} { return p.gossip.Changes() }

func (p gossipPeers) Peers() (all []bootstrap.Peer) {
	for _, m := range p.gossip.Members() {
		if m.Role == membership.RoleStorage && m.State != membership.Left {
			all = append(all, bootstrap.Peer{
				ID: m.ID, Expect: m.Expect, HasState: m.HasState, Cluster: m.Cluster, Alive: m.State == membership.Alive,
			})
		}
	}
	return all
}

// promiseAsker asks other nodes for promises.
type promiseAsker struct{ *Agent }

func (k promiseAsker) Promise(ctx context.Context, id string, p bootstrap.Promise) error {
	err := k.promise(ctx, id, &nodev1.PromiseRequest{ClusterId: p.Cluster, Initiator: p.Initiator, Servers: p.Servers})
	info, _ := apierr.From(err)
	if info.Reason == apierr.ReasonInvalid {
		return &bootstrap.RefusedError{Peer: id, Err: errors.New(operatorText(err))}
	}
	if denied := (apierr.PermissionDenied{}); err != nil && errors.As(info.Err(), &denied) {
		// An operator can correct the policy while this node waits.
		text := "the acl of other nodes does not let this node begin a cluster with them: " + operatorText(err)
		if k.currentWaitReason() != text {
			k.setWaitReason(text)
			k.logger.Warn("no promise yet", "node", k.id, "peer", id, "err", operatorText(err))
		}
	}
	return err
}
