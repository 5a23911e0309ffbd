package main

import (
	"context"
	"flag"
	"fmt"
	"strings"

	"github.com/logd-io/logd/internal/cli"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
)

func forceVoteCommand() cli.Command {
	return cli.Command{
		Name:     "operator raft force-vote",
		Synopsis: "Make a restored node vote, and accept a loss",
		Long: `A node that started on older data, and knows it, withholds its vote until it has a leader or
all voters respond. Its /readyz names the silent voters. Start them if you can.

If they are lost permanently, this command makes the node at -address vote for the most
complete node that responds. Acknowledged records that only the silent voters have are LOST,
and new records get their offsets. Afterwards remove those voters, and restart the proxies.

The command needs no leader, but a majority of the voters must be up. It needs a certificate
of role admin, and the node writes it to its audit log.`,
		Examples: "operator raft force-vote -address node2:8400",
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			connect := cli.ConnectFlags(fs, env, cli.Node)
			format := cli.FormatFlag(fs)
			yes := fs.Bool("yes", false, "do not ask for confirmation")
			return func(ctx context.Context, _ []string) error {
				if !*yes {
					if err := confirm(env, *format, "This gives up the records that only the silent voters have.", "force"); err != nil {
						return err
					}
				}
				return forceVote(ctx, env, connect, *format)
			}
		},
	}
}

// forceVoteResult is the result of the command.
type forceVoteResult struct {
	ID        string   `json:"node_id"`
	Silent    []string `json:"silent_ids"`
	LastIndex uint64   `json:"last_index"`
}

func forceVote(ctx context.Context, env cli.Env, connect *cli.Connect, format cli.Format) error {
	ctx, cancel := context.WithTimeout(ctx, connect.Timeout)
	defer cancel()
	c, err := connect.Dial()
	if err != nil {
		return err
	}
	defer c.Close()
	resp, err := nodev1.NewNodeClient(c.Conn()).ForceVote(ctx, &nodev1.ForceVoteRequest{})
	if err != nil {
		return err
	}
	r := forceVoteResult{resp.GetNodeId(), resp.GetSilentIds(), resp.GetLastIndex()}
	return format.Answer(env.Stdout, r, fmt.Sprintf("==> %s votes without waiting for %s; the log resumes after entry %d\n",
		r.ID, strings.Join(r.Silent, ", "), r.LastIndex))
}
