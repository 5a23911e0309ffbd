package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/cmd/internal/topicconfig"
	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/wire/apiconf"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/topiclist"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// manageHelp ends the help of the commands that need the permission manage.
const manageHelp = `

Through a proxy, both the proxy and your principal need the permission manage, which
'logd serve' and 'logd dev' grant. On any node, you need a certificate of role admin.`

func topicListCommand() cli.Command {
	return cli.Command{
		Name:     "topic list",
		Synopsis: "List the topics",
		Long: `Lists, by name, the topics on which you have any permission. -address is a proxy or any node.

SIZE is the size of a topic's records before compression. HOLDS is what they take on each node's
disk. A topic with several partitions has one row with their sums.`,
		Examples: `topic list
topic list -prefix orders. -format json`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			connect := cli.ConnectFlags(fs, env, cli.Sidecar)
			format := cli.FormatFlag(fs)
			prefix := fs.String("prefix", "", "list only the names that begin with this `text`")
			contains := fs.String("contains", "", "list only the names that contain this `text`, ignoring case")
			return func(ctx context.Context, _ []string) error {
				topics, err := connect.Topics(ctx, *prefix)
				if err != nil {
					return err
				}
				search := record.SearchNames(*contains)
				topics = slices.DeleteFunc(topics, func(t *logv1.Topic) bool { return !search.Matches(t.GetName()) })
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
		Long: `Shows one topic, with the figures of 'logd topic list', and those of each partition if it has
several. -address is a proxy or any node.`,
		Examples: `topic describe orders`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			return topicFlags(fs, env, cli.Sidecar).describe
		},
	}
}

func topicCreateCommand() cli.Command {
	return cli.Command{
		Name:     "topic create",
		Synopsis: "Create an empty topic",
		Args:     "<name>",
		Long: `Creates a topic, and fails if it exists. A name has 1 to 249 of A-Z a-z 0-9 . _ -
Write -- before one that begins with a dash. -address is a proxy or any node. Any setting but
-partitions and -compression needs the same permission as 'logd topic set'.`,
		Examples: `topic create orders
topic create -partitions 6 views
topic create -retain-age 7d events
topic create -append-only -retain-age 2557d audit
topic create -retain-size 50GiB clicks
topic create -compression zstd logs
topic create -keys history accounts
topic create -keys newest -tombstone-age 7d prices`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			settings := topicSettingsFlags(fs, true)
			return topicFlags(fs, env, cli.Sidecar).show("Created topic", func(t *client.Topic, ctx context.Context) (*logv1.Topic, error) {
				return t.CreateWith(ctx, *settings)
			})
		},
	}
}

func topicSetCommand() cli.Command {
	return cli.Command{
		Name:     "topic set",
		Synopsis: "Change a topic's retention or other settings",
		Args:     "<topic>",
		Long: `Changes the settings that you name, and leaves the others. A shorter period or a smaller size
deletes records permanently. On a terminal, the command asks before it sets a size that the
topic exceeds, -keep-unfinished=false, or -keys newest. It also asks if the new period, or the
cluster's, deletes records now or scheduled jobs before they are due, and counts both.

-keys works at any time: the leader indexes the existing records. With newest, compaction then
permanently deletes all but the newest record of each key.

-partitions adds empty partitions, permanently, so the command asks first. Calls by offset must
then name one, like orders:0. All have the same settings, and a size applies to each.

-compression zstd speeds up bulk writes of records that compress well. It applies to new records.

With -append-only, the topic refuses deletions, trims, a size, -keys newest, and a first or
shorter period. -append-only=false ends that, and must be the only setting of its command.

A topic that is append-only, or has keys or its own period or size, is exempt from the cluster's
retention, so it can fill the disk.` + manageHelp,
		Examples: `topic set -retain-age 24h orders
topic set -retain-size 10GiB -keep-unfinished jobs
topic set -keys history orders
topic set -append-only audit
topic set -retain-age 0 -retain-size 0 orders`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			c := topicFlags(fs, env, cli.SidecarOrNode)
			settings := topicSettingsFlags(fs, false)
			yes := yesFlag(fs)
			return func(ctx context.Context, args []string) error {
				return c.set(ctx, args, *settings, env.Interactive && !*yes)
			}
		},
	}
}

func topicStartCommand() cli.Command {
	return cli.Command{
		Name:     "topic start",
		Synopsis: "Start an empty topic at an offset",
		Args:     "<topic>",
		Long: `Gives the next record of an empty topic that offset, and creates the topic if it is missing.
Offsets only move forwards.` + manageHelp,
		Examples: `topic start -offset 1000000 orders`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			c := topicFlags(fs, env, cli.SidecarOrNode)
			offset := fs.Uint64("offset", 0, "`offset` of the next record")
			return func(ctx context.Context, args []string) error {
				if len(args) != 1 || !cli.IsSet(fs, "offset") {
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

func topicDeleteCommand() cli.Command {
	return cli.Command{
		Name:     "topic delete",
		Synopsis: "Delete a topic with its records",
		Args:     "<topic>",
		Long: `Deletes a topic permanently, with its cursors and queues. On a terminal, the command asks first.
For an hour, only 'logd topic create' brings the name back.

The nodes then free its space; 'logd erase -wait' waits for that. Dead letters and mirrors keep
their copies. The command names the remaining topic that holds the most.` + manageHelp,
		Examples: `topic delete orders
topic delete -yes -format json orders`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			c := topicFlags(fs, env, cli.SidecarOrNode)
			yes := yesFlag(fs)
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

func (c topicCall) call(ctx context.Context, args []string, method topicMethod) (t *logv1.Topic, err error) {
	if len(args) != 1 {
		return nil, cli.Usagef("name exactly one topic")
	}
	if err := record.CheckTopic(args[0]); err != nil {
		return nil, &cli.UsageError{Err: err}
	}
	err = c.connect.ToLeader(ctx, func(ctx context.Context, leader *client.Client) (err error) {
		t, err = method(leader.Topic(args[0]), ctx)
		return err
	})
	return t, err
}

// show returns the action that calls method and prints the topic.
func (c topicCall) show(title string, method topicMethod) cli.Action {
	return func(ctx context.Context, args []string) error {
		t, err := c.call(ctx, args, method)
		if err != nil {
			return err
		}
		return writeTopic(c.env.Stdout, *c.format, title, t, nil)
	}
}

func (c topicCall) describe(ctx context.Context, args []string) error {
	var partitions []*logv1.Topic
	t, err := c.call(ctx, args, func(named *client.Topic, ctx context.Context) (*logv1.Topic, error) {
		t, err := named.Describe(ctx)
		if topiclist.IsSum(t) {
			partitions, err = named.Partitions(ctx)
		}
		return t, err
	})
	if err != nil {
		return err
	}
	return writeTopic(c.env.Stdout, *c.format, "Topic", t, partitions)
}

func (c topicCall) set(ctx context.Context, args []string, s client.TopicSettings, ask bool) error {
	if s == (client.TopicSettings{}) {
		return cli.Usagef("give the setting to change: -retain-age, -retain-size, -keep-unfinished, -keys, -tombstone-age, -compaction-lag, " +
			"-partitions, -compression or -append-only")
	}
	if ask {
		if err := c.confirmLosses(ctx, args, s); err != nil {
			return err
		}
	}
	return c.show("Changed topic", func(t *client.Topic, ctx context.Context) (*logv1.Topic, error) { return t.Set(ctx, s) })(ctx, args)
}

// confirmLosses asks the user if the settings would delete anything.
func (c topicCall) confirmLosses(ctx context.Context, args []string, s client.TopicSettings) error {
	t, err := c.call(ctx, args, func(t *client.Topic, ctx context.Context) (*logv1.Topic, error) { return t.Preview(ctx, s) })
	if err != nil {
		return err
	}
	warnings := topicconfig.LossWarnings(t, s)
	if len(warnings) == 0 {
		return nil
	}
	return confirm(c.env, *c.format, strings.Join(warnings, "\n"), t.GetName())
}

func (c topicCall) delete(ctx context.Context, args []string, ask bool) error {
	t, err := c.call(ctx, args, (*client.Topic).Describe)
	if err != nil {
		return err
	}
	if base := record.BaseTopic(args[0]); base != args[0] {
		return cli.Usagef("a partition is deleted only with its topic, %s; 'logd topic trim' deletes its records", base)
	}
	consumers, err := listConsumerNames(ctx, c.connect, t.GetName())
	if err != nil {
		return err
	}
	if ask && t.GetAppendOnly() {
		return apierr.AppendOnly{Topic: t.GetName()} // the leader would refuse after the question
	}
	if ask && t.GetProtected() {
		return topiclist.ProtectedError(t.GetName(), "deleting it")
	}
	if ask {
		warning := fmt.Sprintf("This deletes topic %s and its %d records permanently.%s", t.GetName(), apiconf.Records(t), consumers.text())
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
	out := deleteTopicResult{Name: t.GetName(), ID: t.GetId(), consumerNames: consumers}
	text := fmt.Sprintf("==> Deleted topic %s%s\n", t.GetName(), consumers.text())
	if holder != nil {
		out.HoldsMost = newTopicJSON(holder)
		text += fmt.Sprintf("    Topic %s holds the most disk space: %s\n", holder.GetName(), syntax.CompactSize(holder.GetHeldBytes()))
	}
	return c.format.Answer(c.env.Stdout, out, text)
}

// The types for -format json.
type (
	topicJSON struct {
		Name      string    `json:"name"`
		ID        uint64    `json:"id"`
		Lowest    uint64    `json:"lowest_offset"`
		Next      uint64    `json:"next_offset"`
		InGaps    uint64    `json:"gap_offsets,omitempty"`
		Bytes     uint64    `json:"bytes"`
		Stored    uint64    `json:"stored_bytes"`
		Held      uint64    `json:"held_bytes"`
		Pinned    uint64    `json:"pinned_jobs,omitempty"`
		LastWrite time.Time `json:"last_write,omitzero"`
		Indexing  bool      `json:"indexing,omitempty"`
		Undecided uint64    `json:"undecided,omitempty"`
		Protected bool      `json:"protected,omitempty"`
		Restoring bool      `json:"restoring,omitempty"`
		Cursors   uint32    `json:"cursors,omitempty"`
		Queues    uint32    `json:"queues,omitempty"`
		topicconfig.Properties
		AppendOnlyFrom *uint64      `json:"append_only_from,omitempty"`
		EachPartition  []*topicJSON `json:"each_partition,omitempty"` // only in a description
	}
	deleteTopicResult struct {
		Name      string     `json:"name"`
		ID        uint64     `json:"id"`
		HoldsMost *topicJSON `json:"holds_most"` // null: no topic holds any space
		consumerNames
	}
)

func newTopicJSON(t *logv1.Topic) *topicJSON {
	s := &topicJSON{
		Name: t.GetName(), ID: t.GetId(), Lowest: t.GetLowest(), Next: t.GetNext(), Pinned: t.GetPinnedJobs(), Indexing: t.GetIndexing(),
		InGaps: t.GetGapOffsets(), Undecided: t.GetUndecided(), Protected: t.GetProtected(), Restoring: t.GetRestoring(),
		Bytes: t.GetBytes(), Stored: cmp.Or(t.GetStoredBytes(), t.GetBytes()), Held: t.GetHeldBytes(), Properties: topicconfig.New(apiconf.FromTopic(t)),
		Cursors: t.GetCursors(), Queues: t.GetQueues(),
	}
	if t.GetAppendOnly() {
		s.AppendOnlyFrom = new(t.GetAppendOnlyFrom())
	}
	if t.GetLastWrite() != 0 {
		s.LastWrite = time.Unix(0, t.GetLastWrite()).UTC()
	}
	return s
}

func (s *topicJSON) size() string {
	if s.Pinned == 0 {
		return syntax.CompactSize(s.Bytes)
	}
	return fmt.Sprintf("%s + %d pinned", syntax.CompactSize(s.Bytes), s.Pinned)
}

func (s *topicJSON) lastWrite() string {
	if s.LastWrite.IsZero() {
		return ""
	}
	return s.LastWrite.Format(time.RFC3339)
}

func writeTopics(w io.Writer, format cli.Format, topics []*logv1.Topic) error {
	header := []string{"TOPIC", "LOWEST", "NEXT", "SIZE", "HOLDS", "RETAIN", "LAST WRITE"}
	hasPartitions := slices.ContainsFunc(topics, topiclist.IsSum)
	if hasPartitions {
		header = append(header, "PARTITIONS")
	}
	return cli.WriteList(w, format, topics, newTopicJSON, header, func(s *topicJSON) []any {
		retain := s.RetainText()
		if s.Indexing {
			retain += ",indexing"
		}
		if s.Restoring {
			retain += ",restoring"
		}
		row := []any{s.Name, s.Lowest, s.Next, s.size(), syntax.CompactSize(s.Held), retain, s.lastWrite()}
		if hasPartitions {
			row = append(row, max(s.Partitions, 1))
		}
		return row
	})
}

func writeTopic(w io.Writer, format cli.Format, title string, t *logv1.Topic, partitions []*logv1.Topic) error {
	s := newTopicJSON(t)
	if format == cli.JSON {
		for _, p := range partitions {
			s.EachPartition = append(s.EachPartition, newTopicJSON(p))
		}
		return cli.WriteJSON(w, s)
	}
	settings := s.Facts()
	if s.AppendOnly {
		settings = append(settings, cli.Fact{Name: "Append Only", Value: fmt.Sprint("from offset ", t.GetAppendOnlyFrom())})
	}
	if s.Protected {
		settings = append(settings, cli.Fact{Name: "Protected", Value: "by topics.protect"})
	}
	if s.Restoring {
		settings = append(settings, cli.Fact{Name: "Restore", Value: "unfinished, so clients wait; if 'logd topic restore' no longer runs, repeat it"})
	}
	if s.Undecided > 0 {
		settings = append(settings, cli.Fact{Name: "Waiting", Value: fmt.Sprintf("%d offsets, behind an open transaction; see 'logd transaction list'", s.Undecided)})
	}
	if s.Indexing {
		settings = append(settings, cli.Fact{Name: "Indexing", Value: "in progress; until it ends, reads by key are slow and conditions wait"})
	}
	offsets := fmt.Sprintf("[%d, %d)", s.Lowest, s.Next)
	if s.InGaps > 0 {
		offsets += fmt.Sprintf(", of which %d lie outside gaps", s.Next-s.Lowest-s.InGaps)
	}
	if topiclist.IsSum(t) {
		offsets = fmt.Sprintf("%d in all partitions", s.Next-s.Lowest-s.InGaps)
	}
	err := cli.WriteFacts(w, title+" "+s.Name, slices.Concat([]cli.Fact{
		{Name: "ID", Value: fmt.Sprint(s.ID)},
		{Name: "Offsets", Value: offsets},
		{Name: "Size", Value: s.size()},
		{Name: "Holds", Value: syntax.CompactSize(s.Held) + " of each node's disk, or of the bucket"},
	}, settings, []cli.Fact{{Name: "Last Write", Value: cmp.Or(s.lastWrite(), "-")}}))
	if err != nil || len(partitions) == 0 {
		return err
	}
	fmt.Fprintln(w)
	return writeTopics(w, format, partitions)
}
