package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math"

	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/offline"
)

func inspectExportCommand() cli.Command {
	return cli.Command{
		Name:     "inspect export",
		Synopsis: "Back up the records of a stopped node",
		Args:     "<data dir>",
		Long: `Writes the committed records of a stopped node, with their offsets, keys, headers and times,
to a file for 'logd inspect import'. 'logd inspect verify' checks that the file is complete.
The file holds all topics, or only the topic that -topic names, with their cursors and queues.
The command does not change the data directory.

A node may not know that its newest entries are committed, and the other nodes may have
more entries. The command prints a summary on stderr. If the cluster is lost, give
-uncommitted. If a record in the range is missing or damaged, the command ends with 1 and
writes no usable file.`,
		Examples: `inspect export -o records.logd /var/lib/logd/data
inspect export -topic orders -from 1000 -to 2000 /var/lib/logd/data | zstd >part.zst`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			file := fs.String("o", "-", "new `file` to write; - is stdout. Default: -")
			topic := topicFlag(fs, "the only `topic` to export; -from and -to need it if there are several. Default: all")
			from := fs.Uint64("from", 0, "first `offset`; 0: the lowest in the log. Default: 0")
			to := fs.Uint64("to", math.MaxUint64, "`offset` after the last record. Default: the end of what the node knows to be committed")
			uncommitted := fs.Bool("uncommitted", false, "also export the entries that the node does not know to be committed; they may be acknowledged")
			return func(ctx context.Context, args []string) error {
				o, err := openOffline(args)
				if err != nil {
					return err
				}
				s := offline.Selection{Topic: string(*topic), From: record.Offset(*from), To: record.Offset(*to), Uncommitted: *uncommitted}
				return errors.Join(inspectExport(ctx, env, o, *file, s), o.Close())
			}
		},
	}
}

func inspectExport(ctx context.Context, env cli.Env, o *offline.Node, file string, s offline.Selection) error {
	var x offline.ExportResult
	err := cli.MakeFile(env, file, func(w io.Writer) (err error) {
		meter := showEntryProgress(env, "exporting")
		defer meter.Stop()
		x, err = o.Export(w, s, func(index, last uint64) error {
			meter.set(index, last)
			return context.Cause(ctx)
		})
		return err
	})
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(env.Stderr, "==> Exported %s of cluster %s in %d batches.\n%s"+
		"    This node knows the log to be committed up to entry %d; others may have more.\n",
		contentsText(x.Topics), o.Cluster, x.Batches, savedConsumersLine(x.Consumers), x.Commit)
	if err == nil && x.Last > x.Through {
		advice := "If the cluster is lost, export its last leader with -uncommitted."
		if s.Uncommitted || x.Damaged {
			advice = "Some are incomplete or damaged. Another node may have them."
		}
		_, err = fmt.Fprintf(env.Stderr, "    The export lacks the entries %d to %d of this node, which may have acknowledged records.\n    %s\n", x.Through+1, x.Last, advice)
	}
	if err == nil && o.Diverged != nil {
		_, err = fmt.Fprintln(env.Stderr, "    This node has diverged, so its records may differ from the cluster's. 'logd inspect list' gives the reason.")
	}
	return err
}
