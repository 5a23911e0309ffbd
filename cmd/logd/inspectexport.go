package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math"
	"os"
	"strings"
	"sync/atomic"

	"github.com/google/uuid"

	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/export"
	"github.com/logd-io/logd/pkg/replica/offline"
	"github.com/logd-io/logd/pkg/vfs"
)

func inspectExportCommand() cli.Command {
	return cli.Command{
		Name:     "inspect export",
		Synopsis: "Back up the records of a stopped node",
		Args:     "<data dir>",
		Long: `Writes the committed records of a stopped node, with their offsets, keys, headers and times,
to a file for 'logd inspect import'. 'logd inspect verify' checks that the file is complete.
It has all topics, or the one in -topic, with their cursors and queues. The command does not
change the data directory.

A node may not know that its newest entries are committed, and the other nodes may have
more. The command prints on stderr how far it went. If a record in the range is missing or
damaged, it ends with 1 and writes no usable file.`,
		Examples: `inspect export -o records.logd /var/lib/logd/data
inspect export -topic orders -from 1000 -to 2000 /var/lib/logd/data | zstd >part.zst`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			file := fs.String("o", "-", "new `file` to write; - is stdout. Default: -")
			topic := topicFlag(fs, "the only `topic` to export; -from and -to need it if there are several. Default: all")
			from := fs.Uint64("from", 0, "first `offset`; 0: the lowest in the log. Default: 0")
			to := fs.Uint64("to", math.MaxUint64, "`offset` after the last record. Default: the end of what the node knows to be committed")
			return func(ctx context.Context, args []string) error {
				o, err := openOffline(args)
				if err != nil {
					return err
				}
				return errors.Join(inspectExport(ctx, env, o, *file, string(*topic), record.Offset(*from), record.Offset(*to)), o.Close())
			}
		},
	}
}

func inspectExport(ctx context.Context, env cli.Env, o *offline.Node, file, topic string, from, to record.Offset) error {
	var x offline.Exported
	err := cli.MakeFile(env, file, func(w io.Writer) (err error) {
		meter := showEntries(env, "exporting")
		defer meter.Stop()
		x, err = o.Export(w, topic, from, to, func(index, last uint64) error {
			meter.at(index, last)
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
	if next, failure := o.NextStart(); err == nil && failure == nil && next.Last > x.Commit {
		_, err = fmt.Fprintf(env.Stderr, "    The export lacks the entries %d to %d of this node, which may have acknowledged records.\n"+
			"    The last leader knows whether they are committed: export that node if you can.\n", x.Commit+1, next.Last)
	}
	if err == nil && o.Diverged != nil {
		_, err = fmt.Fprintln(env.Stderr, "    This node has diverged, so its records may differ from the cluster's. 'logd inspect list' gives the reason.")
	}
	return err
}

func inspectImportCommand() cli.Command {
	return cli.Command{
		Name:     "inspect import",
		Synopsis: "Restore a backup as a new cluster",
		Args:     "<data dir>",
		Long: `Makes a data directory for a node that is a new cluster with a new uuid, and restores the
topics, records, cursors and queues of a backup with their old offsets. Other nodes can then
join it with empty data directories, and without bootstrap_expect. -name must be the name in the
node's certificate.

A backup does not contain what the cluster knew about producers. If a producer repeats an old
batch, the batch is appended again. The command refuses an incomplete or damaged backup. If
it fails, no node can start in the new directory, and you can remove it.`,
		Examples: `inspect import -i records.logd -name node1 /var/lib/logd/data
inspect import -name node1 /var/lib/logd/data <records.logd`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			file := fs.String("i", "-", "`file` to read; - is stdin. Default: -")
			name := fs.String("name", "", "`name` in the node's certificate")
			format := cli.FormatFlag(fs)
			return func(ctx context.Context, args []string) error {
				switch {
				case len(args) != 1:
					return cli.Usagef("give exactly one data directory, which must be new or empty")
				case *name == "":
					return cli.Usagef("-name is needed: the name in the node's certificate")
				}
				return inspectImport(ctx, env, *file, *name, args[0], *format)
			}
		},
	}
}

type importResult struct {
	DataDir   string          `json:"data_dir"`
	NodeID    string          `json:"node_id"`
	Cluster   string          `json:"cluster_id"`
	First     record.Offset   `json:"first_offset"` // First and Next are of the topic "default"
	Next      record.Offset   `json:"next_offset"`
	Topics    []savedTopic    `json:"topics"`
	Consumers []savedConsumer `json:"consumers"`
}

func inspectImport(ctx context.Context, env cli.Env, file, name, dir string, format cli.Format) error {
	in := env.Stdin
	if file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return err
		}
		defer f.Close()
		// A file can be read twice, so check it before making anything.
		if _, _, err := export.Check(f); err != nil {
			return fmt.Errorf("%s: %w", file, err)
		}
		if _, err := f.Seek(0, io.SeekStart); err != nil {
			return err
		}
		in = f
	}
	var at atomic.Uint64
	progress := cli.ShowProgress(env, func() string { return fmt.Sprintf("importing: %d records", at.Load()) })
	im := offline.Import{FS: vfs.OS{}, Home: dir, Dir: raftDir, Name: name, Cluster: uuid.NewString(), Progress: func(records uint64) error {
		at.Store(records)
		return context.Cause(ctx)
	}}
	made, err := im.Run(in)
	progress.Stop()
	if err != nil {
		return err
	}
	unnamed := export.Default(made.Topics)
	s := importResult{
		DataDir: dir, NodeID: made.NodeID, Cluster: im.Cluster, First: unnamed.First, Next: unnamed.Next,
		Topics: savedTopics(made.Topics), Consumers: savedConsumers(made.Consumers),
	}
	if format == cli.JSON {
		return cli.WriteJSON(env.Stdout, s)
	}
	facts := []cli.Fact{
		{Name: "Data Dir", Value: s.DataDir},
		{Name: "Node", Value: s.NodeID},
		{Name: "Cluster", Value: s.Cluster + " (new)"},
		{Name: "Records", Value: strings.TrimPrefix(contentsText(made.Topics), "the records ")},
	}
	if n := len(s.Consumers); n > 0 {
		facts = append(facts, cli.Fact{Name: "Cursors and Queues", Value: fmt.Sprint(n)})
	}
	if err := cli.WriteFacts(env.Stdout, "Imported", facts); err != nil {
		return err
	}
	_, err = io.WriteString(env.Stderr, joinAdvice)
	return err
}
