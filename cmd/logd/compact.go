package main

import (
	"context"
	"flag"
	"time"

	"github.com/logd-io/logd/cmd/internal/erasure"
	"github.com/logd-io/logd/internal/clients/cli"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

func topicCompactCommand() cli.Command {
	return cli.Command{
		Name:     "topic compact",
		Synopsis: "Compact a topic with keys now",
		Args:     "<topic>",
		Long: `Removes the records of deleted keys and, with -keys newest, all replaced records. Offsets stay.
It spares the records within the topic's compaction lag, and those that they replace or delete.
The leader also does this by itself: when the topic has doubled, and about once a day.

The command returns when no member has those records in its files. If it is interrupted or times
out, the nodes continue. Tombstones stay for the topic's tombstone age. The command does not wait
until a bucket has deleted its copies; 'logd erase -wait' does. A running backup delays its node
by up to 2h, which counts only if you give -wait-timeout.` + manageHelp,
		Examples: `topic compact prices`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			c := &eraseCall{topicCall: topicFlags(fs, env, cli.SidecarOrNode)}
			c.waitTimeoutFlag(fs, "all members")
			return func(ctx context.Context, args []string) error {
				c.HasOwnTimeout = cli.IsSet(fs, "wait-timeout")
				return c.compact(ctx, args)
			}
		},
	}
}

func (c *eraseCall) compact(ctx context.Context, args []string) error {
	t, err := c.call(ctx, args, (*client.Topic).Describe)
	if err != nil {
		return err
	}
	began := time.Now()
	if err := erasure.Compact(ctx, c.env, c.connect, t, c.Options); err != nil {
		return err
	}
	if hasRecordsWithinLag(t, began) {
		warnf(c.env)("the compaction lag of %s spares the younger records of topic %s, and those that they replace or delete; "+
			"to compact them too, first run logd topic set -compaction-lag 0 %s",
			cli.AgeText(float64(t.GetCompactionLagSeconds())), t.GetName(), cli.WholeTopicArg(t.GetName()))
	}
	return c.show("Compacted topic", (*client.Topic).Describe)(ctx, args)
}

func hasRecordsWithinLag(t *logv1.Topic, now time.Time) bool {
	lag := time.Duration(t.GetCompactionLagSeconds()) * time.Second
	return lag > 0 && now.Sub(time.Unix(0, t.GetLastWrite())) < lag
}
