package main

import (
	"context"
	"flag"
	"time"

	"github.com/logd-io/logd/internal/cli"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

func eraseCommand() cli.Command {
	return cli.Command{
		Name:     "erase",
		Synopsis: "Remove records from every disk",
		Long:     `Removes all deleted records from the files of all members.` + manageHelp,
		Examples: `erase -wait`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			connect, shouldWait := cli.ConnectFlags(fs, env, cli.SidecarOrNode), fs.Bool("wait", false, "wait until all members have confirmed")
			return func(ctx context.Context, _ []string) error {
				var started *logv1.EraseResponse
				var state *logv1.GetErasureResponse
				err := connect.ToLeader(ctx, func(ctx context.Context, c *client.Client) (err error) {
					started, err = logv1.NewTopicsClient(c.Conn()).Erase(ctx, &logv1.EraseRequest{})
					return err
				})
				for err == nil && *shouldWait && !state.GetDone() {
					<-time.After(200 * time.Millisecond)
					err = connect.ToLeader(ctx, func(ctx context.Context, c *client.Client) (err error) {
						state, err = logv1.NewTopicsClient(c.Conn()).GetErasure(ctx, &logv1.GetErasureRequest{ErasureId: started.GetErasureId()})
						return err
					})
				}
				return err
			}
		},
	}
}
