package nodes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/clients/cli"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// onLeader asks the node at connect.Address for its view of the cluster, and runs the callback with that view and a
// client for the leader. If there is no leader, or the leader has changed meanwhile, it retries until
// connect.Timeout has passed.
func onLeader(ctx context.Context, connect *cli.Connect, do func(context.Context, *nodev1.ClusterView, nodev1.NodeClient) error) error {
	return connect.RetryWhileNotLeader(ctx, func(ctx context.Context) error {
		view, err := View(ctx, connect)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(view.GetPeers(), func(p *nodev1.Peer) bool { return p.GetId() == view.GetLeaderId() && p.GetRpcAddr() != "" })
		if i < 0 {
			return fmt.Errorf("%s knows no leader; a majority of the nodes must be up, and a removed node hears from no leader: %w", view.GetNodeId(), apierr.NotLeader{Term: view.GetTerm()})
		}
		c, err := connect.At(view.GetLeaderId(), view.GetPeers()[i].GetRpcAddr()).Dial()
		if err != nil {
			return err
		}
		defer c.Close()
		return do(ctx, view, nodev1.NewNodeClient(c.Conn()))
	})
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
func Leave(ctx context.Context, connect *cli.Connect) (id string, err error) {
	err = onLeader(ctx, connect, func(ctx context.Context, view *nodev1.ClusterView, leader nodev1.NodeClient) error {
		id = view.GetNodeId()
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

var errLeaderUnreachable = errors.New("this machine cannot connect to the leader")

// TransferLeadership makes the node id the leader, and returns the new leader's id. If id is empty, the leader chooses.
// If this machine cannot connect to the leader, it calls onForward, and the node at connect.Address forwards the request.
func TransferLeadership(ctx context.Context, connect *cli.Connect, id string, onForward func(cause error)) (string, error) {
	var resp *nodev1.TransferLeadershipResponse
	err := onLeader(ctx, connect, func(ctx context.Context, view *nodev1.ClusterView, leader nodev1.NodeClient) (err error) {
		if id != "" {
			if err := checkInConfiguration(view, id); err != nil {
				return err
			}
		}
		// Probe with a read. After a transfer without a response, forwarding could move leadership a second time.
		if err := checkReachable(ctx, connect, leader); err != nil {
			return fmt.Errorf("%w %s: %w", errLeaderUnreachable, view.GetLeaderId(), err)
		}
		resp, err = leader.TransferLeadership(ctx, &nodev1.TransferLeadershipRequest{TargetId: id})
		return err
	})
	if errors.Is(err, errLeaderUnreachable) {
		onForward(err)
		resp, err = Call(ctx, connect, func(ctx context.Context, node nodev1.NodeClient) (*nodev1.TransferLeadershipResponse, error) {
			return node.TransferLeadership(ctx, &nodev1.TransferLeadershipRequest{TargetId: id, PassOn: true})
		})
	}
	return resp.GetLeaderId(), err
}

// checkReachable returns an error if the node does not respond within a third of the timeout. The short limit leaves
// time for a fallback.
func checkReachable(ctx context.Context, connect *cli.Connect, node nodev1.NodeClient) error {
	ctx, cancel := context.WithTimeout(ctx, connect.Timeout/3)
	defer cancel()
	_, err := node.Stats(ctx, &nodev1.StatsRequest{})
	if code := cli.Code(err); apierr.ReasonOf(err) == "" && (code == "Unavailable" || code == "DeadlineExceeded") {
		return err
	}
	return nil // it has responded, even if with an error
}
