package main

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/clients/jobrange"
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
queues have not finished. The others keep their offsets. On a terminal, the command says how many
go, and asks first.

A time or latest trims all partitions. An offset needs one, like orders:1. If that deletes a key's
newest record and leaves an older value elsewhere, the value becomes doubtful; see
'logd key list -h'.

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
	if err != nil {
		return err
	}
	move := jobrange.Move{Kind: jobrange.Trim, Topic: t.GetName(), TopicID: t.GetId()} // the name may soon belong to a new topic
	preview, err := previewMove(ctx, c.connect, &move, at, ask)
	if err != nil {
		return err
	}
	isPartOfKeys := t.GetPartitions() > 1 && !topiclist.IsSum(t) && t.GetKeys() != logv1.KeyMode_KEY_MODE_UNSPECIFIED
	deletes := func(before uint64) bool { return before > t.GetLowest() }
	if isPartOfKeys && (deletes(move.TrimRequest().GetBefore()) || slices.ContainsFunc(move.Offsets, deletes)) {
		warnf(c.env)("if this trim deletes a key's newest value and another partition has an older value, that value "+
			"becomes doubtful. Reading it by the name %[1]s then gets PARTITIONED, until you write or delete its key again. "+
			"'logd key list -topic %[1]s' names such keys", record.BaseTopic(t.GetName()))
	}
	if warning := trimWarning(&move, preview); ask && warning != "" {
		if err := confirm(c.env, *c.format, warning, t.GetName()); err != nil {
			return err
		}
	}
	var trimmed *logv1.Topic
	err = c.connect.ToLeader(ctx, func(ctx context.Context, leader *client.Client) (err error) {
		trimmed, err = logv1.NewTopicsClient(leader.Conn()).TrimTopic(ctx, move.TrimRequest())
		return err
	})
	if err != nil {
		return err
	}
	return writeTopic(c.env.Stdout, *c.format, "Trimmed topic", trimmed, nil)
}

// trimWarning returns "" if the trim deletes nothing.
func trimWarning(move *jobrange.Move, p *logv1.MovePreview) string {
	if p != nil && p.GetLost()+p.GetPinnedJobs()+p.GetDeadJobs() == 0 {
		return ""
	}
	text := fmt.Sprintf("This permanently deletes %s of topic %s, %s.", counted(p, p.GetLost(), "record"), move.Topic, pointText(move, "before"))
	if n := p.GetPinnedJobs(); n > 0 {
		text += fmt.Sprintf(" It also deletes %s.", counted(p, n, "pinned job"))
	}
	if n := p.GetDeadJobs(); n > 0 {
		text += fmt.Sprintf(" Its queues forget %s.", counted(p, n, "dead job"))
	}
	if names := p.GetCursors(); len(names) > 0 {
		text += fmt.Sprintf("\nCursors that have not read them all: %s.", strings.Join(names, ", "))
	}
	if names := p.GetQueues(); len(names) > 0 {
		text += fmt.Sprintf("\nQueues that have not finished them all: %s.", strings.Join(names, ", "))
	}
	return text
}
