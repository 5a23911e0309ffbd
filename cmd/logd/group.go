package main

import (
	"context"
	"flag"
	"fmt"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

func groupListCommand() cli.Command {
	return cli.Command{
		Name:     "group list",
		Synopsis: "List Kafka's groups with their lag",
		Long: `Lists the groups of Kafka's clients on which you have the permission consume.group. -address is a
proxy or any node, and needs no Kafka listener.

GROUP is the group's id, with a colon and two hex digits for each byte that names cannot have.
TYPE is its group.protocol. LAG counts the uncommitted records of the topics that you may see.` + heldHelp,
		Examples: `group list
group list -topic orders -format json`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			connect := cli.ConnectFlags(fs, env, cli.Sidecar)
			format := cli.FormatFlag(fs)
			topic := topicFlag(fs, "list only the groups of this `topic`, with their lag in it")
			return func(ctx context.Context, _ []string) error {
				var groups []*logv1.Group
				err := connect.ToLeader(ctx, func(ctx context.Context, leader *client.Client) (err error) {
					groups, err = leader.Groups(ctx, *topic)
					if err == nil && len(groups) == 0 && *topic != "" {
						_, err = leader.Topic(*topic).Describe(ctx) // an empty list would hide a misspelt name
					}
					return err
				})
				if err != nil {
					return err
				}
				defer warnOfHolds(ctx, env, connect, heldTopicsOfGroups(ctx, connect, groups))
				showsHeld := isAnyHeld(groups)
				header := withHeld([]string{"GROUP", "TYPE", "STATE", "MEMBERS", "LAG"}, showsHeld, "HELD")
				return cli.WriteList(env.Stdout, *format, groups, newGroupJSON, header, func(g groupJSON) []any {
					return withHeld[any]([]any{g.Name, g.Type, g.State, g.MemberCount, g.Lag}, showsHeld, g.Held)
				})
			}
		},
	}
}

func groupDescribeCommand() cli.Command {
	return cli.Command{
		Name:     "group describe",
		Synopsis: "Show a Kafka group's members, partitions and lag",
		Args:     "<group>",
		Long: `Describes the group with an id, or with a name from 'logd group list'. -address is a proxy or any
node.

COMMITTED is the offset at which the group continues, and NEXT the one that the next record gets.
OLDEST is the age of the first uncommitted record. Without a commit, all records of a partition
count.` + heldHelp,
		Examples: `group describe billing
group describe -format json shop/billing`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			connect := cli.ConnectFlags(fs, env, cli.Sidecar)
			format := cli.FormatFlag(fs)
			return func(ctx context.Context, args []string) error {
				if len(args) != 1 {
					return cli.Usagef("name exactly one group")
				}
				var found *logv1.DescribeGroupResponse
				err := connect.ToLeader(ctx, func(ctx context.Context, leader *client.Client) (err error) {
					found, err = leader.DescribeGroup(ctx, args[0])
					return err
				})
				if apierr.ReasonOf(err) == apierr.ReasonGroupNotFound {
					return pointToCursor(ctx, connect, args[0], err)
				}
				if err != nil {
					return err
				}
				defer warnOfHolds(ctx, env, connect, heldTopics(found.GetPartitions()...))
				if *format == cli.JSON {
					return cli.WriteJSON(env.Stdout, newGroupDescription(found))
				}
				return newGroupDescription(found).write(env.Stdout)
			}
		},
	}
}

// pointToCursor adds a hint to notFound if a native cursor has the group's name. Kafka's tools list such a cursor as a group.
func pointToCursor(ctx context.Context, connect *cli.Connect, group string, notFound error) error {
	cursors, _ := connect.Cursors(ctx, "") // notFound is right without the hint
	escaped := record.GroupCursor(group)
	for _, c := range cursors {
		if c.GetName() == group || c.GetName() == escaped {
			return fmt.Errorf("%w, but a native cursor has that name: see 'logd cursor describe -topic %s %s'",
				notFound, record.BaseTopic(c.GetTopic()), c.GetName())
		}
	}
	return notFound
}
