package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"slices"

	"github.com/logd-io/logd/cmd/internal/consume"
	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

func cursorListCommand() cli.Command {
	return cli.Command{
		Name:     "cursor list",
		Synopsis: "List the cursors with their lag",
		Long: `Lists the cursors of the topics on which you have a permission. -address is a proxy or any node.

NEXT is the offset of the first record that is not committed. LAG counts those records, and
OLDEST is the age of the first. OWNED says whether an exclusive stream reads. STANDBYS appears
while further readers wait to take over. A cursor has one row, with the sums of its PARTITIONS.
Each of those has its own NEXT, which -partitions shows.` + heldHelp,
		Examples: `cursor list
cursor list -topic orders -partitions
cursor list -topic orders -format json`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			connect := cli.ConnectFlags(fs, env, cli.Sidecar)
			format := cli.FormatFlag(fs)
			topic := topicFlag(fs, "list only the cursors of this `topic`")
			showsEachPartition := eachPartitionFlag(fs, format)
			return func(ctx context.Context, _ []string) error {
				list := connect.WholeCursors
				if showsEachPartition() {
					list = connect.Cursors
				}
				cursors, err := list(ctx, *topic)
				if err != nil {
					return err
				}
				defer warnOfHolds(ctx, env, connect, heldTopics(cursors...))
				return writeCursors(env.Stdout, *format, cursors)
			}
		},
	}
}

func cursorDescribeCommand() cli.Command {
	return cli.Command{
		Name:     "cursor describe",
		Synopsis: "Show a cursor's lag in all partitions together",
		Args:     "<cursor>",
		Long: `Shows the figures of 'logd cursor list' for one cursor. The lag is the sum over its partitions,
unless -topic names one. -address is a proxy or any node.`,
		Examples: `cursor describe -topic orders billing`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			return consumerAction(fs, env, cursorKind, describeCursor)
		},
	}
}

func describeCursor(ctx context.Context, c *consumerCall) error {
	return c.atLeader(ctx, func(ctx context.Context, t *client.Topic) error {
		found, err := t.Cursor(c.Name).Describe(ctx)
		if err != nil {
			return err
		}
		defer warnOfHolds(ctx, c.env, c.connect, heldTopics(found))
		s := newCursorJSON(found)
		if *c.format == cli.JSON {
			return cli.WriteJSON(c.env.Stdout, s)
		}
		return cli.WriteFacts(c.env.Stdout, "Cursor "+c.title(), append([]cli.Fact{
			{Name: "Lag", Value: s.lagText(s.Next, s.Partitions)},
			{Name: "Oldest", Value: s.oldest()},
			{Name: "Owned", Value: fmt.Sprint(s.Owned)},
			{Name: "Standbys", Value: fmt.Sprint(s.Standbys)},
		}, heldFacts(s.Held)...))
	})
}

func cursorRewindCommand() cli.Command {
	return cli.Command{
		Name:     "cursor rewind",
		Synopsis: "Move a cursor back or forward",
		Args:     "<cursor>",
		Long: `Moves a cursor to another offset, and creates it if necessary. Running consumers resume there.
The command prints the former offset, with which you can undo it. -address is a proxy or any node.

A time, earliest or latest moves all partitions at once. An offset needs one, like orders:1.
For a Kafka group, use 'logd group reset'.`,
		Examples: `cursor rewind -topic orders -to earliest billing
cursor rewind -topic orders -to 2h billing
cursor rewind -topic orders -to 4711 billing`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			to := fs.String("to", "", startUsage)
			return consumerAction(fs, env, cursorKind, func(ctx context.Context, c *consumerCall) error {
				at, err := parseStart("-to", *to)
				if err != nil {
					return err
				}
				return rewind(ctx, c, at)
			})
		},
	}
}

func rewind(ctx context.Context, c *consumerCall, at syntax.Start) error {
	var before, after *logv1.Cursor
	var former []*logv1.Cursor
	err := c.connect.ToLeader(ctx, func(ctx context.Context, leader *client.Client) (err error) {
		former, err = cursorsOfPartitions(ctx, leader, c.Consumer)
		if err == nil {
			before, after, err = consume.Rewind(ctx, leader.Topic(c.Topic), c.Name, at)
		}
		return err
	})
	if err != nil {
		return err
	}
	if after.GetPartitions() > 0 {
		return reportRewindOfAll(c, former, after)
	}
	out := rewindResult{cursorJSON: newCursorJSON(after)}
	text := "Created cursor " + c.title() + " at offset"
	if before != nil {
		out.Former = &before.Next
		text = fmt.Sprintf("Moved cursor %s from offset %d to", c.title(), before.GetNext())
	}
	return c.format.Answer(c.env.Stdout, out, fmt.Sprintf("==> %s %d; its lag is %d\n", text, out.Next, out.Lag))
}

// cursorsOfPartitions returns the cursor of each partition, or nil unless name stands for several.
func cursorsOfPartitions(ctx context.Context, leader *client.Client, name record.Consumer) ([]*logv1.Cursor, error) {
	sum, err := leader.Topic(name.Topic).Cursor(name.Name).Describe(ctx)
	if apierr.ReasonOf(err) == apierr.ReasonCursorNotFound {
		return nil, nil
	}
	if err != nil || sum.GetPartitions() == 0 {
		return nil, err
	}
	all, err := leader.Cursors(ctx, name.Topic)
	return slices.DeleteFunc(all, func(c *logv1.Cursor) bool { return c.GetName() != name.Name }), err
}

func reportRewindOfAll(c *consumerCall, former []*logv1.Cursor, after *logv1.Cursor) error {
	out := rewindResult{cursorJSON: newCursorJSON(after), FormerOffsets: map[string]uint64{}}
	verb := "Created"
	if len(former) > 0 {
		verb = "Moved"
		out.Former = new(uint64)
	}
	text := fmt.Appendf(nil, "==> %s cursor %s in %d partitions; its lag is %d\n", verb, c.title(), out.Partitions, out.Lag)
	for _, p := range former {
		*out.Former += p.GetNext()
		out.FormerOffsets[p.GetTopic()] = p.GetNext()
		text = fmt.Appendf(text, "    %s was at offset %d\n", p.GetTopic(), p.GetNext())
	}
	return c.format.Answer(c.env.Stdout, out, string(text))
}

func cursorDeleteCommand() cli.Command {
	return cli.Command{
		Name:     "cursor delete",
		Synopsis: "Delete a cursor",
		Args:     "<cursor>",
		Long: `Deletes a cursor; the records stay. On a terminal, the command asks first. Stop its consumers
first: the next read creates it again at the lowest offset. -address is a proxy or any node.`,
		Examples: `cursor delete -topic orders billing`,
		Setup:    deleteConsumer(cursorKind),
	}
}

// The types for -format json.
type (
	cursorJSON struct {
		consumerJSON
		Next uint64 `json:"next_offset"`
		lagJSON
		Owned      bool   `json:"owned"`
		Standbys   uint32 `json:"standbys,omitempty"`
		Partitions uint32 `json:"partitions,omitempty"` // if set, the offsets and the lag are sums
	}
	rewindResult struct {
		cursorJSON
		Former        *uint64           `json:"former_offset"`            // null: the cursor is new
		FormerOffsets map[string]uint64 `json:"former_offsets,omitempty"` // by partition
	}
)

func newCursorJSON(c *logv1.Cursor) cursorJSON {
	return cursorJSON{consumerJSON{c.GetTopic(), c.GetName()}, c.GetNext(), newLagJSON(c.GetLag(), c.GetLagMs(), c.GetHeld()), c.GetOwned(), c.GetStandbys(), c.GetPartitions()}
}

func writeCursors(w io.Writer, format cli.Format, cursors []*logv1.Cursor) error {
	header := []string{"TOPIC", "CURSOR", "NEXT", "LAG", "OLDEST", "OWNED"}
	showsStandbys := slices.ContainsFunc(cursors, func(c *logv1.Cursor) bool { return c.GetStandbys() > 0 })
	if showsStandbys {
		header = append(header, "STANDBYS")
	}
	showsCounts := hasSums(cursors)
	if showsCounts {
		header = append(header, "PARTITIONS")
	}
	showsHeld := isAnyHeld(cursors)
	header = withHeld(header, showsHeld, "HELD")
	return cli.WriteList(w, format, cursors, newCursorJSON, header, func(s cursorJSON) []any {
		next := fmt.Sprint(s.Next)
		if s.Partitions > 0 {
			next = "" // a sum of offsets names no record
		}
		cells := []any{s.Topic, s.Name, next, s.Lag, s.oldest(), s.Owned}
		if showsStandbys {
			cells = append(cells, s.Standbys)
		}
		if showsCounts {
			cells = append(cells, max(s.Partitions, 1))
		}
		return withHeld[any](cells, showsHeld, s.Held)
	})
}
