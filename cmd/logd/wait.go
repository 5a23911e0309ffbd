package main

import (
	"context"
	"errors"
	"flag"
	"slices"

	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/pkg/agent"
)

// adminFlags adds -admin and the flags for TLS. The default of -admin is LOGD_ADMIN_ADDR.
func adminFlags(fs *flag.FlagSet, env cli.Env) *cli.AdminConnect {
	return cli.AdminFlags(fs, env, "logd", "node", "LOGD_ADMIN_ADDR", nodeAdmin)
}

// nodeAdmin is the default address of a node's admin server.
const nodeAdmin = "127.0.0.1:8402"

func waitCommand() cli.Command {
	return cli.Command{
		Name:     "wait",
		Synopsis: "Wait until the node on this machine can serve",
		Long: `Ends with 0 as soon as the node is ready. If the node is not ready in time, the command shows
why and ends with 1. It is meant for health checks, and for restarting one node after another.

A node that started empty is ready some seconds before it votes. With -voter the command waits
for that too, so that a script can then stop the next node.`,
		Examples: `wait -timeout 1m
wait -voter`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			voter := fs.Bool("voter", false, "also wait until the node votes")
			return cli.WaitAction(fs, adminFlags(fs, env), func(ctx context.Context, a *cli.Admin) error {
				if !*voter {
					return nil
				}
				return checkVoter(ctx, a)
			})
		},
	}
}

// checkVoter returns an error unless the node is a voter in its own Raft configuration.
func checkVoter(ctx context.Context, a *cli.Admin) error {
	var st agent.Status
	if err := a.Status(ctx, &st); err != nil {
		return err
	}
	if !slices.ContainsFunc(st.Members, func(m agent.Member) bool { return m.ID == st.ID && m.Voter }) {
		return errors.New("the node does not vote yet; see 'logd operator autopilot state'")
	}
	return nil
}
