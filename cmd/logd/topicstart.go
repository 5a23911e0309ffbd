package main

import (
	"context"
	"flag"
	"fmt"

	"github.com/logd-io/logd/internal/cli"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/client"
)

func topicStartCommand() cli.Command {
	return cli.Command{
		Name:     "topic start",
		Synopsis: "Start an empty topic at an offset",
		Args:     "<topic>",
		Long: `Gives the next record of an empty topic that offset, and creates the topic if it is missing.
Offsets only move forwards. It needs the -address of any node, and a certificate of role admin.`,
		Examples: `topic start -offset 1000000 orders`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			c := topicFlags(fs, env, cli.Node)
			offset := fs.Uint64("offset", 0, "`offset` of the next record")
			return func(ctx context.Context, args []string) error {
				if len(args) != 1 || !isSet(fs, "offset") {
					return cli.Usagef("give -offset, and name exactly one topic")
				}
				err := c.connect.ToLeader(ctx, func(ctx context.Context, leader *client.Client) error {
					_, err := nodev1.NewMirrorClient(leader.Conn()).StartTopic(ctx, &nodev1.StartTopicRequest{Topic: args[0], Offset: *offset})
					return err
				})
				if err != nil {
					return err
				}
				return c.format.Answer(env.Stdout, map[string]any{"name": args[0], "next": *offset}, fmt.Sprintf("==> Started topic %s at offset %d\n", args[0], *offset))
			}
		},
	}
}
