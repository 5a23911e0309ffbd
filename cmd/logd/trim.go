package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"

	"github.com/logd-io/logd/cmd/internal/queuejobs"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/topiclist"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

func topicTrimCommand() cli.Command {
	return cli.Command{
		Name:     "topic trim",
		Synopsis: "Delete a topic's oldest records",
		Args:     "<topic>",
		Long: `Permanently deletes the records before a point, as retention would: also those that cursors and
queues have not finished. The others keep their offsets. On a terminal, the command asks first.

A key can have records in several partitions. If a trim deletes its newest record and leaves an
older value elsewhere, that value becomes doubtful; see 'logd key list -h'.

The nodes free the space when at least half of a file is deleted. 'logd erase -wait' frees all
of it, and leaves none of the records on any member's disk.` + manageHelp,
		Examples: `topic trim -before 1000 orders
topic trim -before 30d -yes orders`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			c := topicFlags(fs, env, cli.SidecarOrNode)
			yes := yesFlag(fs)
			before := fs.String("before", "", startUsage+". The records from there on stay")
			return func(ctx context.Context, args []string) error {
				return c.trim(ctx, args, *before, env.Interactive && !*yes)
			}
		},
	}
}

func (c topicCall) trim(ctx context.Context, args []string, before string, ask bool) error {
	if before == "" {
		return cli.Usagef("give -before, which names the first record to keep")
	}
	at, err := parseStart("-before", before)
	if err != nil {
		return err
	}
	t, err := c.call(ctx, args, (*client.Topic).Describe)
	if err := cmp.Or(err, topiclist.CheckSingle(t)); err != nil {
		return err
	}
	if t.GetProtected() {
		return topiclist.ProtectedError(t.GetName(), "a trim") // the leader would refuse after the question
	}
	point, err := queuejobs.LocateInTopic(ctx, c.connect, t.GetName(), at)
	if err != nil {
		return err
	}
	offset := point.Offset
	if isLatest := at.FromEnd && at.Last == 0; !at.Exact && !isLatest && offset <= t.GetLowest() {
		offset = 0 // a routine trim that finds no readable record spares the pinned jobs, whatever their age
	}
	hasPartitionedKeys := t.GetPartitions() > 1 && t.GetKeys() != logv1.KeyMode_KEY_MODE_UNSPECIFIED
	if hasPartitionedKeys && offset > t.GetLowest() {
		warnf(c.env)("if this trim deletes a key's newest value and another partition has an older value, that value "+
			"becomes doubtful. Reading it by the name %[1]s then gets PARTITIONED, until you write or delete its key again. "+
			"'logd key list -topic %[1]s' names such keys", record.BaseTopic(t.GetName()))
	}
	mayDeletePinned := offset > 0 && t.GetKeepUnfinished() // pinned jobs lie below the lowest offset
	if ask && (offset > t.GetLowest() || mayDeletePinned) {
		warning := fmt.Sprintf("Topic %s has the offsets [%d, %d). This permanently deletes its records below %d, also unfinished jobs.",
			t.GetName(), t.GetLowest(), t.GetNext(), offset)
		if n := t.GetPinnedJobs(); n > 0 {
			warning += fmt.Sprintf(" Its queues have %d of those below offset %d.", n, t.GetLowest())
		}
		if err := confirm(c.env, *c.format, warning, t.GetName()); err != nil {
			return err
		}
	}
	return c.show("Trimmed topic", func(named *client.Topic, ctx context.Context) (*logv1.Topic, error) {
		return named.WithID(t.GetId()).Trim(ctx, offset) // the name may belong to a new topic by now
	})(ctx, args)
}
