package main

import (
	"context"
	"errors"
	"flag"
	"fmt"

	"github.com/logd-io/logd/internal/cli"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// transferResult is the result of the command.
type transferResult struct {
	ID string `json:"leader_id"`
}

func transferLeaderCommand() cli.Command {
	return cli.Command{
		Name:     "operator raft transfer-leader",
		Synopsis: "Hand leadership to another node",
		Long: `Hands leadership to the node in -id or, by default, to the one that is most up to date, and
shows the new leader. Meanwhile produces have to wait, usually for some milliseconds.

You can give the address of any node, which names the leader. If this machine cannot connect
to the leader, the node at -address passes the request on. The command needs a certificate of
role admin.`,
		Examples: `operator raft transfer-leader -address node1:8400
operator raft transfer-leader -address node1:8400 -id node2.0a1b2c3d`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			connect := cli.ConnectFlags(fs, env, cli.Node)
			format := cli.FormatFlag(fs)
			id := fs.String("id", "", "`node id` of the new leader, as list-peers shows it. Default: the leader chooses")
			return func(ctx context.Context, _ []string) error {
				return transferLeader(ctx, env, connect, *id, *format)
			}
		},
	}
}

func transferLeader(ctx context.Context, env cli.Env, connect *cli.Connect, id string, format cli.Format) error {
	var next string
	err := onLeader(ctx, connect, func(ctx context.Context, view *nodev1.ClusterView, leader nodev1.NodeClient) error {
		if id != "" {
			if err := checkInConfiguration(view, id); err != nil {
				return err
			}
		}
		if err := checkReachable(ctx, connect, leader); err != nil {
			return &leaderUnreachableError{leader: view.GetLeaderId(), err: err}
		}
		resp, err := leader.TransferLeadership(ctx, &nodev1.TransferLeadershipRequest{TargetId: id})
		next = resp.GetLeaderId()
		return err
	})
	if unreached := (*leaderUnreachableError)(nil); errors.As(err, &unreached) {
		fmt.Fprintf(env.Stderr, "%v\n==> the node at %s passes the request on\n", cli.Explain(unreached), connect.Address)
		next, err = forwardTransfer(ctx, connect, id)
	}
	if err != nil {
		return err
	}
	return format.Answer(env.Stdout, transferResult{next}, fmt.Sprintf("==> %s leads\n", next))
}

// leaderUnreachableError reports that this machine cannot connect to the leader.
type leaderUnreachableError struct {
	leader string
	err    error
}

func (e *leaderUnreachableError) Error() string {
	return fmt.Sprintf("this machine cannot connect to the leader %s: %v", e.leader, e.err)
}

func (e *leaderUnreachableError) Unwrap() error { return e.err }

// checkReachable returns an error if the node does not answer within a third of the timeout. The short limit leaves
// time for the fallback, forwardTransfer.
func checkReachable(ctx context.Context, connect *cli.Connect, node nodev1.NodeClient) error {
	ctx, cancel := context.WithTimeout(ctx, connect.Timeout/3)
	defer cancel()
	_, err := node.Stats(ctx, &nodev1.StatsRequest{})
	if code := cli.Code(err); apierr.ReasonOf(err) == "" && (code == "Unavailable" || code == "DeadlineExceeded") {
		return err
	}
	return nil // it has answered, even if with an error
}

// forwardTransfer asks the node at the command's address to pass the request on to the leader.
func forwardTransfer(ctx context.Context, connect *cli.Connect, id string) (leader string, err error) {
	ctx, cancel := context.WithTimeout(ctx, connect.Timeout)
	defer cancel()
	c, err := connect.Dial()
	if err != nil {
		return "", err
	}
	defer c.Close()
	resp, err := nodev1.NewNodeClient(c.Conn()).TransferLeadership(ctx, &nodev1.TransferLeadershipRequest{TargetId: id, PassOn: true})
	return resp.GetLeaderId(), err
}
