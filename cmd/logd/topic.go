package main

import (
	"context"
	"flag"
	"fmt"

	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/internal/syntax"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/record"
)

func topicListCommand() cli.Command {
	return cli.Command{
		Name:     "topic list",
		Synopsis: "List the topics",
		Long: `Lists, by name, the topics on which you have any right. -address is a proxy or any node.

SIZE is the size of a topic's records. HOLDS is the disk space that a node cannot free while
the topic keeps its oldest record; it includes later records of other topics.`,
		Examples: `topic list
topic list -prefix orders. -format json`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			connect := cli.ConnectFlags(fs, env, cli.Sidecar)
			format := cli.FormatFlag(fs)
			prefix := fs.String("prefix", "", "list only the names that begin with this `text`")
			return func(ctx context.Context, _ []string) error {
				topics, err := connect.Topics(ctx, *prefix)
				if err != nil {
					return err
				}
				return writeTopics(env.Stdout, *format, topics)
			}
		},
	}
}

func topicDescribeCommand() cli.Command {
	return cli.Command{
		Name:     "topic describe",
		Synopsis: "Show a topic's offsets, size and settings",
		Args:     "<topic>",
		Long:     `Shows one topic, with the figures of 'logd topic list'. -address is a proxy or any node.`,
		Examples: `topic describe orders`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			return topicFlags(fs, env, cli.Sidecar).show("Topic", (*client.Topic).Describe)
		},
	}
}

const retainAgeUsage = "`duration` for which the topic keeps records, like 168h; 0: use the cluster's retention"

func topicCreateCommand() cli.Command {
	return cli.Command{
		Name:     "topic create",
		Synopsis: "Create an empty topic",
		Args:     "<name>",
		Long: `Creates a topic, and fails if it exists. A name has 1 to 128 of A-Z a-z 0-9 . _ - and begins
with a letter or a digit. -address is a proxy or any node. -retain-age needs a node and a
certificate of role admin.

The first topic of a cluster needs every node up and of a version with topics. From then on,
you cannot go back to a version without them.`,
		Examples: `topic create orders
topic create -address node1:8400 -retain-age 168h audit`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			age := fs.Duration("retain-age", 0, retainAgeUsage+". Default: 0")
			return topicFlags(fs, env, cli.Sidecar).show("Created topic", func(t *client.Topic, ctx context.Context) (*logv1.Topic, error) {
				return t.Create(ctx, *age)
			})
		},
	}
}

func topicSetCommand() cli.Command {
	return cli.Command{
		Name:     "topic set",
		Synopsis: "Change how long a topic keeps records",
		Args:     "<topic>",
		Long: `Sets the age at which a topic gives up its records. A shorter age deletes records for good.
The cluster's limit on size does not apply to a topic with an age of its own, so a long age
can fill the disk. It needs the -address of any node, and a certificate of role admin.`,
		Examples: `topic set -retain-age 24h orders
topic set -retain-age 0 orders`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			age := fs.Duration("retain-age", 0, retainAgeUsage)
			return topicFlags(fs, env, cli.Node).show("Changed topic", func(t *client.Topic, ctx context.Context) (*logv1.Topic, error) {
				if !isSet(fs, "retain-age") {
					return nil, cli.Usagef("give the setting to change: -retain-age")
				}
				return t.SetRetention(ctx, *age)
			})
		},
	}
}

func topicDeleteCommand() cli.Command {
	return cli.Command{
		Name:     "topic delete",
		Synopsis: "Delete a topic with its records",
		Args:     "<topic>",
		Long: `Deletes a topic for good, with its cursors and queues. On a terminal, the command asks first. For
an hour, only 'logd topic create' brings the name back. It needs the -address of any node, and
a certificate of role admin.

Topics share files, so the space is free only when the other topics have given up their
older records. The command names the topic that holds the most.`,
		Examples: `topic delete orders
topic delete -yes -format json orders`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			c := topicFlags(fs, env, cli.Node)
			yes := fs.Bool("yes", false, "do not ask for confirmation")
			return func(ctx context.Context, args []string) error {
				return c.delete(ctx, args, env.Interactive && !*yes)
			}
		},
	}
}

// topicCall is one run of a command that acts on a single topic, named by the command's argument.
type topicCall struct {
	env     cli.Env
	connect *cli.Connect
	format  *cli.Format
}

// topicMethod is a call that the leader must handle. Its signature fits a method expression such as
// (*client.Topic).Describe.
type topicMethod func(*client.Topic, context.Context) (*logv1.Topic, error)

func topicFlags(fs *flag.FlagSet, env cli.Env, address string) topicCall {
	return topicCall{env, cli.ConnectFlags(fs, env, address), cli.FormatFlag(fs)}
}

func (c topicCall) call(ctx context.Context, args []string, method topicMethod) (answer *logv1.Topic, err error) {
	if len(args) != 1 {
		return nil, cli.Usagef("name exactly one topic")
	}
	if err := record.CheckTopic(args[0]); err != nil {
		return nil, &cli.UsageError{Err: err}
	}
	err = c.connect.ToLeader(ctx, func(ctx context.Context, leader *client.Client) (err error) {
		answer, err = method(leader.Topic(args[0]), ctx)
		return err
	})
	return answer, err
}

// show returns the action that calls method and prints the topic.
func (c topicCall) show(title string, method topicMethod) cli.Action {
	return func(ctx context.Context, args []string) error {
		t, err := c.call(ctx, args, method)
		if err != nil {
			return err
		}
		return writeTopic(c.env.Stdout, *c.format, title, t)
	}
}

func (c topicCall) delete(ctx context.Context, args []string, ask bool) error {
	t, err := c.call(ctx, args, (*client.Topic).Describe)
	if err != nil {
		return err
	}
	consumers, err := listConsumerNames(ctx, c.connect, t.GetName())
	if err != nil {
		return err
	}
	if ask {
		warning := fmt.Sprintf("This deletes topic %s and its %d records for good.%s", t.GetName(), t.GetNext()-t.GetLowest(), consumers.text())
		if err := confirm(c.env, *c.format, warning, t.GetName()); err != nil {
			return err
		}
	}
	// Delete by id, in case the topic was deleted and recreated while the command waited for confirmation.
	holder, err := c.call(ctx, args, func(named *client.Topic, ctx context.Context) (*logv1.Topic, error) {
		return named.WithID(t.GetId()).Delete(ctx)
	})
	if err != nil {
		return err
	}
	out, text := deleteTopicResult{Name: t.GetName(), ID: t.GetId(), consumerNames: consumers}, fmt.Sprintf("==> Deleted topic %s%s\n", t.GetName(), consumers.text())
	if holder != nil {
		out.HoldsMost = newTopicJSON(holder)
		text += fmt.Sprintf("    Topic %s holds the most disk space: %s\n", holder.GetName(), syntax.CompactSize(holder.GetHeldBytes()))
	}
	return c.format.Answer(c.env.Stdout, out, text)
}

// topicName is the value of -topic. It is empty only if the flag is absent: Set refuses an empty value, so that an
// unset variable in a script does not send records to another topic.
type topicName string

func topicFlag(fs *flag.FlagSet, usage string) *topicName {
	name := new(topicName)
	fs.Var(name, "topic", usage)
	return name
}

// defaultTopicUsage ends the usage of -topic for commands that talk to a proxy.
const defaultTopicUsage = `. Default: "default", or the topic of the proxy's listener`

func (n *topicName) String() string { return string(*n) }

// Set implements flag.Value.
func (n *topicName) Set(s string) error {
	*n = topicName(s)
	return record.CheckTopic(s)
}

// on returns c's handle for the named topic, or for the server's default topic if the name is empty.
func (n *topicName) on(c *client.Client) *client.Topic {
	if *n == "" {
		return c.Log()
	}
	return c.Topic(string(*n))
}
