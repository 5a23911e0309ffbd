package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/internal/wait"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

func leaveCommand() cli.Command {
	return cli.Command{
		Name:     "leave",
		Synopsis: "Remove a node from its cluster for good",
		Long: `Removes the node at -address from the Raft configuration. If the node leads, it hands
leadership over first. Its id never comes back, and the cluster needs fewer votes. Then stop
its process; with a new data directory, it is a new node.

To restart a node, do not use this command, but stop it with SIGTERM. To remove a node that
is down, use 'logd operator raft remove-peer'. The command needs a certificate of role admin.
On a terminal, it names the node and waits 5 seconds, unless you set -address or -yes.`,
		Examples: "leave -address node3:8400",
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			connect := cli.ConnectFlags(fs, env, cli.Node)
			format := cli.FormatFlag(fs)
			yes := fs.Bool("yes", false, "skip the pause in which you can cancel")
			return func(ctx context.Context, _ []string) error {
				if env.Interactive && !*yes && !isSet(fs, "address") {
					if err := announceLeave(ctx, env, connect); err != nil {
						return err
					}
				}
				err := leave(ctx, env, connect, *format)
				if cli.Code(err) == "Unavailable" {
					err = fmt.Errorf("%w; to remove a node that is down, ask another one: logd operator raft remove-peer", err)
				}
				return err
			}
		},
	}
}

// leaveDelay is how long the user can still stop the command.
const leaveDelay = 5 * time.Second

// announceLeave names the node at the default address and gives the user time to interrupt. It
// does not ask a question, since a script on a terminal would wait forever.
func announceLeave(ctx context.Context, env cli.Env, connect *cli.Connect) error {
	callCtx, cancel := context.WithTimeout(ctx, connect.Timeout)
	defer cancel()
	view, err := clusterView(callCtx, connect)
	if err != nil {
		return err
	}
	fmt.Fprintf(env.Stderr, "%s, at %s, leaves its cluster for good in %s. Press Ctrl-C to keep it.\n", view.GetNodeId(), connect.Address, leaveDelay)
	if wait.Sleep(ctx, leaveDelay) != nil {
		return errors.New("interrupted: nothing was changed")
	}
	return nil
}

func leave(ctx context.Context, env cli.Env, connect *cli.Connect, format cli.Format) error {
	return onLeader(ctx, connect, func(ctx context.Context, view *nodev1.ClusterView, leader nodev1.NodeClient) error {
		id := view.GetNodeId()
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
		if _, err := leader.RemovePeer(ctx, &nodev1.RemovePeerRequest{Id: id}); err != nil {
			return err
		}
		return format.Answer(env.Stdout, removeResult{id}, fmt.Sprintf("==> %s has left; stop its process\n", id))
	})
}
