package nodes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/clients/leaderconn"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/protocol"
	"github.com/logd-io/logd/pkg/apierr"
)

// leaderFunc is one attempt of an operation. view is the leader's own.
type leaderFunc func(ctx context.Context, view *nodev1.ClusterView, leader nodev1.NodeClient) error

// onLeader runs do on the leader. It waits for an election until connect.Timeout has passed.
func onLeader(ctx context.Context, connect *cli.Connect, do leaderFunc) error {
	return retryOnLeader(ctx, connect, apierr.CanRetry, do)
}

func retryOnLeader(ctx context.Context, connect *cli.Connect, canRetry func(error) bool, do leaderFunc) error {
	leader, err := connect.DialLeader()
	if err != nil {
		return err
	}
	defer leader.Close()
	ctx, cancel := context.WithTimeout(ctx, connect.Timeout)
	defer cancel()
	node := nodev1.NewNodeClient(leader.Conn())
	return leader.Retry(ctx, canRetry, func(ctx context.Context) error {
		view, err := clusterView(ctx, connect, node)
		if err == nil {
			err = checkLeads(view)
		}
		if err != nil {
			return err
		}
		return do(ctx, view, node)
	})
}

// checkLeads returns an error unless the view comes from a leader that this version works with.
func checkLeads(view *nodev1.ClusterView) error {
	i := slices.IndexFunc(view.GetPeers(), func(p *nodev1.Peer) bool { return p.GetId() == view.GetLeaderId() && p.GetRpcAddr() != "" })
	switch {
	case i < 0:
		return fmt.Errorf("%s knows no leader; a majority of the nodes must be up, and a removed node hears from no leader: %w", view.GetNodeId(), apierr.NotLeader{Term: view.GetTerm()})
	case view.GetLeaderId() != view.GetNodeId():
		return apierr.NotLeader{Leader: view.GetLeaderId(), Address: view.GetPeers()[i].GetRpcAddr(), Term: view.GetTerm()}
	}
	return protocol.CheckView(view)
}

// checkInConfiguration returns an error if the node id is not in the Raft configuration. The error lists the ids that
// the configuration has.
func checkInConfiguration(view *nodev1.ClusterView, id string) error {
	var ids []string
	for _, p := range view.GetPeers() {
		ids = append(ids, p.GetId())
	}
	if slices.Contains(ids, id) {
		return nil
	}
	return fmt.Errorf("%q is not in the configuration, which has %s", id, strings.Join(ids, ", "))
}

// Autopilot returns the health of the servers as the leader sees it.
func Autopilot(ctx context.Context, connect *cli.Connect) (state *nodev1.Autopilot, err error) {
	err = onLeader(ctx, connect, func(ctx context.Context, view *nodev1.ClusterView, leader nodev1.NodeClient) error {
		resp, err := leader.Stats(ctx, &nodev1.StatsRequest{})
		state = resp.GetAutopilot()
		if err == nil && state == nil { // the node may also have lost leadership
			return fmt.Errorf("the leader has not checked the servers yet: %w", apierr.NotLeader{Term: view.GetTerm()})
		}
		return err
	})
	return state, err
}

// Remove permanently removes a node from the Raft configuration. A forced removal does not wait for packs.
func Remove(ctx context.Context, connect *cli.Connect, id string, isForced bool) error {
	return onLeader(ctx, connect, func(ctx context.Context, view *nodev1.ClusterView, leader nodev1.NodeClient) error {
		if err := checkInConfiguration(view, id); err != nil {
			return err
		}
		_, err := leader.RemovePeer(ctx, &nodev1.RemovePeerRequest{Id: id, Force: isForced})
		return err
	})
}

// Leave removes the node at connect.Address from the Raft configuration, and returns its id. If the node leads, it
// transfers leadership first.
func Leave(ctx context.Context, connect *cli.Connect) (id string, _ error) {
	own, err := View(ctx, connect)
	if err != nil {
		return "", err
	}
	id = own.GetNodeId()
	err = onLeader(ctx, connect, func(ctx context.Context, view *nodev1.ClusterView, leader nodev1.NodeClient) error {
		if err := checkInConfiguration(view, id); err != nil {
			return err
		}
		voters, isVoter := 0, false
		for _, p := range view.GetPeers() {
			if p.GetVoter() {
				voters++
				isVoter = isVoter || p.GetId() == id
			}
		}
		if isVoter && voters == 1 {
			return fmt.Errorf("%s is the only voter: without it there is no cluster", id)
		}
		if view.GetLeaderId() == id {
			if _, err := leader.TransferLeadership(ctx, &nodev1.TransferLeadershipRequest{}); err != nil {
				return err
			}
			return apierr.NotLeader{Term: view.GetTerm()} // the next attempt asks the new leader
		}
		_, err := leader.RemovePeer(ctx, &nodev1.RemovePeerRequest{Id: id})
		return err
	})
	return id, err
}

// TransferLeadership makes the node id the leader, and returns the new leader's id. If id is empty, the leader chooses.
// If this machine cannot connect to the leader, it calls onForward, and the node at connect.Address forwards the request.
func TransferLeadership(ctx context.Context, connect *cli.Connect, id string, onForward func(cause error)) (string, error) {
	var resp *nodev1.TransferLeadershipResponse
	canRetry := func(err error) bool { return apierr.CanRetry(err) && !isUnreachable(err) }
	err := retryOnLeader(ctx, connect, canRetry, func(ctx context.Context, view *nodev1.ClusterView, leader nodev1.NodeClient) (err error) {
		if id != "" {
			if err := checkInConfiguration(view, id); err != nil {
				return err
			}
		}
		resp, err = leader.TransferLeadership(ctx, &nodev1.TransferLeadershipRequest{TargetId: id})
		return err
	})
	// Only a request that was never sent is forwarded. After one without a response, leadership could move a second time.
	if isUnreachable(err) {
		onForward(err)
		resp, err = Call(ctx, connect, func(ctx context.Context, node nodev1.NodeClient) (*nodev1.TransferLeadershipResponse, error) {
			return node.TransferLeadership(ctx, &nodev1.TransferLeadershipRequest{TargetId: id, PassOn: true})
		})
	}
	return resp.GetLeaderId(), err
}

func isUnreachable(err error) bool { return errors.As(err, new(*leaderconn.UnreachableError)) }
