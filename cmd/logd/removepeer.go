package main

import (
	"context"
	"flag"
	"fmt"

	"github.com/logd-io/logd/internal/cli"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
)

func removePeerCommand() cli.Command {
	return cli.Command{
		Name:     "operator raft remove-peer",
		Synopsis: "Remove a node from the Raft configuration",
		Args:     "<node id>",
		Long: `Removes a node from the Raft configuration for good: its id never comes back. 'logd operator
raft list-peers' shows the ids. If a node is only down, leave it in the configuration: it
catches up when it is back.

You can give the address of any node, which names the leader. The command needs a
certificate of role admin.`,
		Examples: "operator raft remove-peer -address node1:8400 node3.0a1b2c3d",
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			connect := cli.ConnectFlags(fs, env, cli.Node)
			format := cli.FormatFlag(fs)
			return func(ctx context.Context, args []string) error {
				if len(args) != 1 {
					return cli.Usagef("give exactly one node id, as list-peers shows it")
				}
				return removePeer(ctx, env, connect, args[0], *format)
			}
		},
	}
}

// removeResult is the result of a command that removes a node.
type removeResult struct {
	ID string `json:"removed_id"`
}

func removePeer(ctx context.Context, env cli.Env, connect *cli.Connect, id string, format cli.Format) error {
	return onLeader(ctx, connect, func(ctx context.Context, view *nodev1.ClusterView, leader nodev1.NodeClient) error {
		if err := checkInConfiguration(view, id); err != nil {
			return err
		}
		if _, err := leader.RemovePeer(ctx, &nodev1.RemovePeerRequest{Id: id}); err != nil {
			return err
		}
		return format.Answer(env.Stdout, removeResult{id}, fmt.Sprintf("==> Removed %s\n", id))
	})
}
