package main

import (
	"context"
	"flag"

	"github.com/logd-io/logd/internal/cli"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// serverJSON is a server as -format json writes it.
type serverJSON struct {
	ID      string `json:"id"`
	Address string `json:"address"`
	Leader  bool   `json:"leader"`
}

func newServerJSON(s *logv1.Server) serverJSON {
	return serverJSON{s.GetId(), s.GetRpcAddr(), s.GetIsLeader()}
}

func serversCommand() cli.Command {
	return cli.Command{
		Name:     "servers",
		Synopsis: "List the servers for clients",
		Long: `Asks a sidecar or a node for the servers that clients can use, with GetServers. A sidecar
returns itself, unless its configuration has get_servers = "cluster".`,
		Examples: "servers",
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			connect := cli.ConnectFlags(fs, env, cli.Sidecar)
			format := cli.FormatFlag(fs)
			return func(ctx context.Context, _ []string) error {
				c, err := connect.Dial()
				if err != nil {
					return err
				}
				defer c.Close()
				ctx, cancel := context.WithTimeout(ctx, connect.Timeout)
				defer cancel()
				servers, err := c.Servers(ctx)
				if err != nil {
					return err
				}
				return cli.WriteList(env.Stdout, *format, servers, newServerJSON, []string{"ID", "ADDRESS", "LEADER"},
					func(s serverJSON) []any { return []any{s.ID, s.Address, s.Leader} })
			}
		},
	}
}
