package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"slices"

	"github.com/logd-io/logd/cmd/internal/consume"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/clients/jobrange"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

func groupResetCommand() cli.Command {
	return cli.Command{
		Name:     "group reset",
		Synopsis: "Move a Kafka group's committed offsets",
		Args:     "<group>",
		Long: `Sets a group's committed offsets, and prints the old and the new one of each partition. Stop the
group's members first. -address is a proxy or any node.

Without -topic, it covers all partitions of the topics in which the group has committed. With it,
a missing group is created, and so starts where you choose.

As in Kafka, a time means the first record whose own timestamp is at least that time, or else the
end. An offset outside a partition means its nearest end.`,
		Examples: `group reset -to earliest -dry-run billing
group reset -topic orders -to 2h billing
group reset -topic orders:1 -to 4711 billing`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			connect := cli.ConnectFlags(fs, env, cli.Sidecar)
			format := cli.FormatFlag(fs)
			topic := topicFlag(fs, "reset only this `topic`, or a partition like orders:1")
			to := fs.String("to", "", startUsage)
			isDryRun := fs.Bool("dry-run", false, "show the new offsets, but change nothing")
			return func(ctx context.Context, args []string) error {
				if len(args) != 1 {
					return cli.Usagef("name exactly one group")
				}
				at, err := parseStart("-to", *to)
				if err != nil {
					return err
				}
				var done *logv1.ResetGroupResponse
				err = connect.ToLeader(ctx, func(ctx context.Context, leader *client.Client) (err error) {
					done, err = consume.ResetGroup(ctx, leader, args[0], *topic, at, *isDryRun)
					return err
				})
				if apierr.ReasonOf(err) == apierr.ReasonGroupNotFound {
					return pointToCursor(ctx, connect, args[0], err)
				}
				if err != nil {
					return err
				}
				isElsewhere := func(p *logv1.ResetPartition) bool { return p.GetCommitted() != at.Offset }
				if at.Exact && slices.ContainsFunc(done.GetPartitions(), isElsewhere) {
					fmt.Fprintf(env.Stderr, "Warning: a partition that lacks offset %d gets its nearest end instead.\n", at.Offset)
				}
				if n := done.GetSkipped(); n > 0 {
					counts := &logv1.MovePreview{AtMost: done.GetAtMost()}
					fmt.Fprintf(env.Stderr, "Warning: the group would skip %s.\n", counted(counts, n, "record"))
				}
				result := newGroupReset(done, *isDryRun)
				if *format == cli.JSON {
					return cli.WriteJSON(env.Stdout, result)
				}
				return result.write(env.Stdout)
			}
		},
	}
}

// The types for -format json.
type (
	groupReset struct {
		Name       string               `json:"name"`
		IsDryRun   bool                 `json:"dry_run"`
		IsNew      bool                 `json:"is_new"`
		Partitions []resetPartitionJSON `json:"partitions"`
	}
	resetPartitionJSON struct {
		Topic     string  `json:"topic"`
		Partition uint32  `json:"partition"`
		Former    *uint64 `json:"former_offset"` // null: the group had not committed
		Committed uint64  `json:"committed_offset"`
		Next      uint64  `json:"next_offset"`
		Lag       uint64  `json:"lag_records"`
		Held      uint64  `json:"held_records,omitempty"`
	}
)

func newGroupReset(done *logv1.ResetGroupResponse, isDryRun bool) groupReset {
	r := groupReset{Name: done.GetName(), IsDryRun: isDryRun, IsNew: done.GetIsNew()}
	for _, p := range done.GetPartitions() {
		r.Partitions = append(r.Partitions, resetPartitionJSON{
			p.GetTopic(), p.GetPartition(), p.Former, p.GetCommitted(), p.GetNext(), jobrange.LagAfter(p), p.GetHeld(),
		})
	}
	return r
}

func (r groupReset) write(w io.Writer) error {
	showsHeld := slices.ContainsFunc(r.Partitions, func(p resetPartitionJSON) bool { return p.Held > 0 })
	rows := cli.NewRows(withHeld([]string{"TOPIC", "PARTITION", "OLD", "NEW", "LAG"}, showsHeld, "HELD")...)
	for _, p := range r.Partitions {
		var former string
		if p.Former != nil {
			former = fmt.Sprint(*p.Former)
		}
		rows.Add(withHeld[any]([]any{p.Topic, p.Partition, former, p.Committed, p.Lag}, showsHeld, p.Held)...)
	}
	if err := rows.Write(w); err != nil {
		return err
	}
	var outcome string
	switch {
	case r.IsDryRun && r.IsNew:
		outcome = "Nothing has changed; without -dry-run, this creates group"
	case r.IsDryRun:
		outcome = "Nothing has changed; without -dry-run, this resets group"
	case r.IsNew:
		outcome = "Created group"
	default:
		outcome = "Reset group"
	}
	_, err := fmt.Fprintf(w, "==> %s %s\n", outcome, r.Name)
	return err
}
