package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/base/observe/loglimit"
	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/internal/node/bootstrap"
	"github.com/logd-io/logd/internal/replica"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// joinInterval is the time between two attempts to join.
const joinInterval = time.Second

// JoinConfig holds what a Joiner needs.
type JoinConfig struct {
	ID        string
	Expect    int // bootstrap_expect
	Promises  *bootstrap.Store
	Roster    *Roster
	Readiness *Readiness // is told why this node is in no cluster
	Replica   interface {
		bootstrap.Replica
		View() replica.View
	}
	Peers interface {
		Join(ctx context.Context, id, bound string) (cluster string, err error)
		Promise(ctx context.Context, id string, req *nodev1.PromiseRequest) error
	}
	Logger hclog.Logger
}

// Joiner brings a node into a cluster, and notices if the cluster has removed it.
type Joiner struct {
	JoinConfig
	Bootstrap *bootstrap.Bootstrap // also grants the promises for which other nodes ask
}

// NewJoiner returns a Joiner that sends nothing before Run.
func NewJoiner(cfg JoinConfig) *Joiner {
	j := &Joiner{JoinConfig: cfg}
	j.Bootstrap = bootstrap.New(bootstrap.Config{
		ID: cfg.ID, Expect: cfg.Expect,
		Store: cfg.Promises, Replica: cfg.Replica, Peers: gossipPeers{cfg.Roster.Gossip}, Asker: j,
		Unanswered:   cfg.Roster.Gossip.Unanswered,
		Bound:        func() string { return cfg.Replica.View().ClusterID },
		OnWaitReason: cfg.Readiness.setWaitReason,
		Logger:       cfg.Logger.Named("bootstrap"),
	})
	return j
}

// Run brings a node without state into a cluster: either it begins one together with others, or
// it joins an existing one. Then Run blocks until ctx ends, and checks whether this node was
// removed.
func (j *Joiner) Run(ctx context.Context) error {
	p, hasPromised := j.Promises.Promised()
	hasOtherSize := hasPromised && j.Expect > 0 && len(p.Servers) != j.Expect
	if hasOtherSize && j.Replica.HasState() {
		j.Logger.Info("bootstrap_expect has no effect: this node is in a cluster", "node", j.ID,
			"bootstrap_expect", j.Expect, "began_with", len(p.Servers))
	}
	if j.Expect > 0 && !j.Replica.HasState() {
		err := j.Bootstrap.Run(ctx)
		var exists *bootstrap.PeerStateError
		switch {
		case err == nil:
		case ctx.Err() != nil:
			return nil //nolint:nilerr // the node is stopping
		case errors.As(err, &exists):
			j.Logger.Info("a cluster exists already; joining it", "node", j.ID, "why", err)
			j.Readiness.setWaitReason(err.Error())
		default:
			return err
		}
	}
	if err := j.joinUntilAccepted(ctx); err != nil {
		return err
	}
	j.detectRemoval(ctx)
	return nil
}

// leaderCheckInterval is how often a node with Raft state checks that it knows a leader. If it knows none in two checks
// in a row, it asks other nodes whether it still belongs to the cluster.
const leaderCheckInterval = 5 * time.Second

// detectRemoval finds out whether this node was removed from the configuration while it was down or cut off. No other
// node reports the removal, and the configuration in this node's own log still lists this node. So while this node
// hears from no leader, it sends a Join, which changes nothing for a node that is in the configuration.
func (j *Joiner) detectRemoval(ctx context.Context) {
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
		leaderless = j.Replica.View().LeaderID == ""
		if !leaderless {
			j.Readiness.setRemovalReason(nil)
		}
		// One check without a leader may be an ordinary election.
		if !wasLeaderless || !leaderless {
			continue
		}
		for _, m := range j.Roster.Gossip.Members() {
			if !j.Roster.isJoinable(m) {
				continue
			}
			_, err := j.Peers.Join(ctx, m.ID, j.Replica.View().ClusterID)
			if info, _ := apierr.From(err); err == nil || info.Reason != apierr.ReasonInvalid {
				continue // this node is still a member, or the other node does not know
			}
			why := fmt.Sprintf("refused by %s: %s", m.ID, operatorText(err))
			j.Readiness.setRemovalReason(&why)
			if repeats.Allow(why) {
				j.Logger.Error("this node is not part of the cluster any more", "node", j.ID, "through", m.ID, "err", operatorText(err))
			}
			break
		}
	}
}

// refusal is the reason why a node could not join, and the node that reported it.
type refusal struct {
	through string
	err     error
}

// isMoreInformative reports whether r is more informative than an earlier refusal. A leader's decision is more
// informative than the response of a node that knows no leader.
func (r refusal) isMoreInformative(was refusal) bool {
	return was.err == nil || r.isDecision() && !was.isDecision()
}

func (r refusal) isDecision() bool {
	info, _ := apierr.From(r.err)
	denied := apierr.PermissionDenied{}
	return info.Reason == apierr.ReasonInvalid || errors.As(info.Err(), &denied) || errors.As(info.Err(), new(apierr.Precondition))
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
func (j *Joiner) joinUntilAccepted(ctx context.Context) error {
	tick := time.NewTicker(joinInterval)
	defer tick.Stop()
	var repeats loglimit.Repeats
	for !j.Replica.HasState() {
		gossip := j.Roster.Gossip.Changes()
		raft := j.Replica.Changes()
		asked, accepted := false, false
		var why refusal
		for _, m := range j.Roster.Gossip.Members() {
			if !j.Roster.isJoinable(m) {
				continue
			}
			asked = true
			cluster, err := j.Peers.Join(ctx, m.ID, j.Replica.View().ClusterID)
			if err == nil {
				err = j.Replica.Bind(cluster)
			}
			accepted = err == nil
			if accepted {
				break
			}
			if r := (refusal{m.ID, err}); r.isMoreInformative(why) {
				why = r
			}
		}
		switch {
		case accepted:
			j.Readiness.setWaitReason("accepted by the cluster, waiting for the leader's first entries")
		case asked:
			j.Readiness.setWaitReason(fmt.Sprintf("join through %s: %s", why.through, operatorText(why.err)))
			if ctx.Err() == nil && repeats.Allow(why.err.Error()) {
				j.Logger.Warn("the cluster has not accepted this node's join request yet", "node", j.ID, "through", why.through, "err", operatorText(why.err))
			}
		default:
			what := "waiting for a node of a cluster to show up in gossip (retry_join)" + j.Roster.failedNodesText()
			j.Readiness.setWaitReason(what)
			if repeats.Allow(what) {
				j.Logger.Info("no cluster yet", "node", j.ID, "why", what)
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

// Promise implements bootstrap.Asker.
func (j *Joiner) Promise(ctx context.Context, id string, p bootstrap.Promise) error {
	err := j.Peers.Promise(ctx, id, &nodev1.PromiseRequest{ClusterId: p.Cluster, Initiator: p.Initiator, Servers: p.Servers})
	info, _ := apierr.From(err)
	if info.Reason == apierr.ReasonInvalid {
		// Only this reason is a refusal. After any other error, the peer may have made the promise.
		return &bootstrap.RefusedError{Peer: id, Err: errors.New(operatorText(err))}
	}
	if denied := (apierr.PermissionDenied{}); err != nil && errors.As(info.Err(), &denied) {
		// An operator can correct the policy while this node waits.
		text := "the acl of other nodes does not let this node bootstrap a cluster with them: " + operatorText(err)
		if j.Readiness.currentWaitReason() != text {
			j.Readiness.setWaitReason(text)
			j.Logger.Warn("a peer has not given its bootstrap promise yet", "node", j.ID, "peer", id, "err", operatorText(err))
		}
	}
	return err
}

// gossipPeers adapts gossip to the interface bootstrap.Peers.
type gossipPeers struct{ membership.Participant }

func (p gossipPeers) Peers() (all []bootstrap.Peer) {
	for _, m := range p.Members() {
		// Failed nodes count. One with state may only be cut off, and ignoring it could begin a second cluster.
		if m.Role == membership.RoleStorage && m.State != membership.Left {
			all = append(all, bootstrap.Peer{
				ID: m.ID, Expect: m.Expect, HasState: m.HasState, Cluster: m.Cluster, Alive: m.State == membership.Alive,
			})
		}
	}
	return all
}
