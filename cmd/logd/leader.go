package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/cli"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// onLeader asks the node at connect.Address for its view of the cluster, and runs the callback with that view and a
// client for the leader. If there is no leader, or the leader has changed meanwhile, it tries again until
// connect.Timeout has passed.
func onLeader(ctx context.Context, connect *cli.Connect, do func(context.Context, *nodev1.ClusterView, nodev1.NodeClient) error) error {
	return connect.RetryWhileNotLeader(ctx, func(ctx context.Context) error {
		view, err := clusterView(ctx, connect)
		if err != nil {
			return err
		}
		return tryLeader(ctx, connect, view, do)
	})
}

func tryLeader(ctx context.Context, connect *cli.Connect, view *nodev1.ClusterView, do func(context.Context, *nodev1.ClusterView, nodev1.NodeClient) error) error {
	for _, p := range view.GetPeers() {
		if p.GetId() != view.GetLeaderId() || p.GetRpcAddr() == "" {
			continue
		}
		c, err := connect.DialTo(p.GetRpcAddr())
		if err != nil {
			return err
		}
		defer c.Close()
		return do(ctx, view, nodev1.NewNodeClient(c.Conn()))
	}
	return fmt.Errorf("%s knows no leader; a majority of the nodes must be up, and a removed node hears from no leader: %w", view.GetNodeId(), apierr.NotLeader{Term: view.GetTerm()})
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
