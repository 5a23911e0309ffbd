package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math"
	"os"
	"strings"
	"time"

	"github.com/logd-io/logd/cmd/internal/backup"
	"github.com/logd-io/logd/cmd/internal/inspect"
	"github.com/logd-io/logd/cmd/internal/recovery"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/wire/record"
)

func backupCommand() cli.Command {
	return cli.Command{
		Name:     "backup",
		Synopsis: "Back up the records of a running cluster",
		Long: `Writes all records that were acknowledged before the backup began, with their offsets, keys,
headers and times, to a file. 'logd restore -from' makes a new cluster from it, and 'logd
inspect verify' checks that it is complete. The file has all topics as of one moment, with
their retention settings, cursors, queues and jobs, or only the one in -topic.

The cluster keeps working meanwhile. A proxy reads from the leader; to spare it, give the
-address of a follower. If the server restarts or is behind, the command waits up to -timeout
for the next record. It needs the permission consume on each topic. If a topic or a record
cannot be read, it exits with 1 and writes no file. If a topic is being restored, it writes the
file without that topic, and exits with 1.

The node keeps the backup's records until it has sent them, even if they are deleted meanwhile.
That ends if it restarts, its disk is low, output stalls for ten minutes, or an erasure has
waited two hours for the backup.` + manageHelp,
		Examples: `backup -o records.logd
backup -topic orders -from 1000 -to 2000 | zstd >part.zst`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			connect := cli.ConnectFlags(fs, env, cli.SidecarOrNode)
			file := fs.String("o", "-", "new `file` to write; - is stdout. Default: -")
			topic := topicFlag(fs, "the only `topic` to back up; -from and -to need it if there are several. Default: all")
			from := fs.Uint64("from", 0, "first `offset`; 0: the lowest in the log. Default: 0")
			to := fs.Uint64("to", math.MaxUint64, "`offset` after the last record. Default: the current end of the log")
			return func(ctx context.Context, _ []string) error {
				c, err := connect.Dial()
				if err != nil {
					return err
				}
				defer c.Close()
				var result backup.Result
				err = cli.MakeFile(env, *file, func(w io.Writer) (err error) {
					written := cli.ShowCounter(env, "backing up", "records")
					defer written.Stop()
					result, err = backup.Write(ctx, c, w, backup.Options{
						Topic: *topic, From: record.Offset(*from), To: record.Offset(*to), Timeout: connect.Timeout, Progress: written.Store,
					})
					return err
				})
				if err != nil {
					return err
				}
				_, err = fmt.Fprintf(env.Stderr, "==> Backed up %s of cluster %s in %d batches.\n%s",
					contentsText(result.Contents), result.Cluster, result.Batches, savedConsumersLine(len(result.Consumers)))
				return cmp.Or(err, checkNoneRestoring(result.BeingRestored))
			}
		},
	}
}

// checkNoneRestoring returns an error that names the topics which a finished file lacks, if there are any.
func checkNoneRestoring(topics []string) error {
	if len(topics) == 0 {
		return nil
	}
	return fmt.Errorf("the file is usable, but lacks the topics whose restore is unfinished: %s. Take another backup afterwards", strings.Join(topics, ", "))
}

func inspectExportCommand() cli.Command {
	return cli.Command{
		Name:     "inspect export",
		Synopsis: "Back up the records of a stopped node",
		Args:     "<data dir>",
		Long: `Writes the committed records of a stopped node, with their offsets, keys, headers and times,
to a file for 'logd restore -from'. 'logd inspect verify' checks that the file is complete.
The file holds all topics, or only the topic that -topic names, with their cursors and queues.
The command does not change the data directory. For evicted records it needs the bucket's settings.

A node may not know that its newest entries are committed, and the other nodes may have
more entries. If it leaves out entries with records, it writes the file and exits with 1. If the
cluster is lost, give -uncommitted. If a record in the range is missing or corrupt, the command
exits with 1 and writes no usable file. With -accept-damage it writes placeholders instead, and
lists what is lost, as 'logd recover -accept-damage' does.`,
		Examples: `inspect export -o records.logd /var/lib/logd/data
inspect export -topic orders -from 1000 -to 2000 /var/lib/logd/data | zstd >part.zst`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			file := fs.String("o", "-", "new `file` to write; - is stdout. Default: -")
			topic := topicFlag(fs, "the only `topic` to export; -from and -to need it if there are several. Default: all")
			from := fs.Uint64("from", 0, "first `offset`; 0: the lowest in the log. Default: 0")
			to := fs.Uint64("to", math.MaxUint64, "`offset` after the last record. Default: the end of what the node knows to be committed")
			settings := bucketFlags(fs, env)
			uncommitted := fs.Bool("uncommitted", false, "also export the entries that the node does not know to be committed; they may be acknowledged")
			corrupt := fs.Bool("accept-damage", false, "continue although data is corrupt or missing, and list what is lost; implies -uncommitted")
			return func(ctx context.Context, args []string) error {
				s := offline.Selection{Topic: *topic, From: record.Offset(*from), To: record.Offset(*to), Uncommitted: *uncommitted, AcceptDamage: *corrupt}
				return withNodeAndBucket(ctx, env, args, settings, false, func(o *inspect.Node) error { return inspectExport(ctx, env, o, *file, s) })
			}
		},
	}
}

func inspectExport(ctx context.Context, env cli.Env, o *inspect.Node, file string, s offline.Selection) error {
	var x offline.ExportResult
	err := cli.MakeFile(env, file, func(w io.Writer) (err error) {
		update, stop := entryMeter(ctx, env, "exporting")()
		defer stop()
		x, err = o.Export(w, s, update)
		return err
	})
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(env.Stderr, "==> Exported %s of cluster %s in %d batches.\n%s"+
		"    This node knows the log to be committed up to entry %d; others may have more.\n",
		contentsText(backup.NewContents(x.Topics, x.Consumers, x.Records)), o.Cluster, x.Batches, savedConsumersLine(len(x.Consumers)), x.Commit)
	gaps := []error{err, checkNoneRestoring(x.BeingRestored)}
	if x.Salvage != nil {
		fmt.Fprint(env.Stderr, recovery.Report(x.Salvage, o.Dir))
	} else if x.Last > x.Through {
		advice := "If the cluster is lost, export its last leader with -uncommitted."
		if s.Uncommitted || x.Damaged {
			advice = "Some are incomplete or corrupt. Another node may have them."
		}
		if x.MayLackRecords && s.To == math.MaxUint64 {
			gaps = append(gaps, fmt.Errorf("the file is usable, but lacks the entries %d to %d of this node, which may have acknowledged records.\n%s", x.Through+1, x.Last, advice))
		} else {
			fmt.Fprintf(env.Stderr, "    The export lacks the entries %d to %d of this node.\n    %s\n", x.Through+1, x.Last, advice)
		}
	}
	if o.Diverged != nil {
		const finding = "this node has diverged, so its records may differ from the cluster's; 'logd inspect list' gives the reason"
		if s.AcceptDamage {
			fmt.Fprintf(env.Stderr, "    Note: %s.\n", finding)
		} else {
			gaps = append(gaps, errors.New("the file is usable, but "+finding+". Export another node, or give -accept-damage"))
		}
	}
	return errors.Join(gaps...)
}

func inspectImportCommand() cli.Command {
	return cli.Command{
		Name:     "inspect import",
		Synopsis: "Restore a backup as a new cluster",
		Args:     "<data dir>",
		Long: `Makes a data directory for a node that is a new cluster with a new uuid, and restores the
topics, records, cursors and queues of a backup with their old offsets. Other nodes can then
join it with empty data directories, and without bootstrap_expect. -name must be the name in the
node's certificate. 'logd restore -from <file>' does the same.

The time since the backup does not count towards any age, so each record keeps the time that it
had left. To keep all, give -without-ages, and start the nodes without retain and retain_age.

A backup does not contain what the cluster knew about producers. If a producer retries an old
batch, the batch is appended again. The backup may be compressed with gzip or zstd. The command
refuses an incomplete or corrupt one. No node can then start in the new directory, so remove it.`,
		Examples: `inspect import -i records.logd -name node1 /var/lib/logd/data
inspect import -name node1 /var/lib/logd/data <records.logd`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			file := fs.String("i", "-", "`file` to read; - is stdin. Default: -")
			name := fs.String("name", "", "`name` in the node's certificate")
			jumpTo := gapFlag(fs)
			withoutAges := withoutAgesFlag(fs)
			format := cli.FormatFlag(fs)
			return func(ctx context.Context, args []string) error {
				switch {
				case len(args) != 1:
					return cli.Usagef("give exactly one data directory, which must be new or empty")
				case *name == "":
					return cli.Usagef("-name is needed: the name in the node's certificate")
				}
				return restoreBackup(ctx, env, "Imported", *file, backup.RestoreOptions{DataDir: args[0], Name: *name, JumpTo: jumpTo(), WithoutAges: *withoutAges}, *format)
			}
		},
	}
}

func withoutAgesFlag(fs *flag.FlagSet) *bool {
	return fs.Bool("without-ages", false, "do not restore the retention periods of the file's topics, so that those without a size limit follow the setting retain")
}

// restoreBackup makes a data directory from a backup's file, and prints the result under the heading.
func restoreBackup(ctx context.Context, env cli.Env, heading, file string, o backup.RestoreOptions, format cli.Format) error {
	in, err := cli.OpenInput(env, file)
	if err != nil {
		return err
	}
	defer in.Close()
	if err := backup.Precheck(in); err != nil {
		return err
	}
	imported := cli.ShowCounter(env, "importing", "records")
	o.Progress = imported.Store
	s, err := backup.Restore(ctx, in, o)
	imported.Stop()
	if err != nil {
		return err
	}
	return writeImported(env, heading, s, format)
}

func writeImported(env cli.Env, heading string, s backup.Restored, format cli.Format) error {
	if format == cli.JSON {
		return cli.WriteJSON(env.Stdout, s)
	}
	facts := []cli.Fact{
		{Name: "Data Dir", Value: s.DataDir},
		{Name: "Node", Value: s.NodeID},
		{Name: "Cluster", Value: s.Cluster + " (new)"},
		{Name: "Records", Value: strings.TrimPrefix(contentsText(s.Contents), "the records ")},
		nextOffsetFact(s.JumpTo),
	}
	if n := len(s.Consumers); n > 0 {
		facts = append(facts, cli.Fact{Name: "Cursors and Queues", Value: fmt.Sprint(n)})
	}
	if err := cli.WriteFacts(env.Stdout, heading, facts); err != nil {
		return err
	}
	_, err := io.WriteString(env.Stderr, joinAdvice)
	return err
}

// isBackup reports whether path names a backup (a file, a pipe, or "-" for stdin) rather than a data directory.
func isBackup(path string) bool {
	info, err := os.Stat(path)
	return path == "-" || err == nil && !info.IsDir()
}

// contentsText returns what a backup contains, in a few words.
func contentsText(c backup.Contents) string {
	topics := c.Topics
	if len(topics) != 1 {
		return fmt.Sprintf("%d records in %d topics", c.Records, len(topics))
	}
	text := fmt.Sprintf("the records [%d, %d)", topics[0].First, topics[0].Next)
	if t := topics[0]; t.First < t.Floor {
		text = fmt.Sprintf("%d of %s", c.Records, text)
	}
	if topics[0].Name != record.DefaultTopic {
		text += " in topic " + topics[0].Name
	}
	return text
}

// verifyBackup reads a file of logd backup or logd inspect export to its end. It fails if the
// file is incomplete or corrupt.
func verifyBackup(env cli.Env, file string, format cli.Format) error {
	in, err := cli.OpenInput(env, file)
	if err != nil {
		return err
	}
	defer in.Close()
	read := cli.ShowCounter(env, "verifying", "MiB")
	out, err := backup.Verify(in, func(bytes uint64) { read.Store(bytes >> 20) })
	read.Stop()
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	err = format.Answer(env.Stdout, out, fmt.Sprintf("==> The backup of %s is complete: %s of cluster %s\n",
		out.MadeAt.Format(time.RFC3339), contentsText(out.Contents), out.Cluster))
	if err != nil || format == cli.JSON || !out.ListsTopics {
		return err
	}
	rows := cli.NewRows("TOPIC", "FIRST", "NEXT", "RETAIN")
	for _, t := range out.Topics {
		rows.Add(t.Name, uint64(t.First), uint64(t.Next), t.RetainText())
	}
	if err := rows.Write(env.Stdout); err != nil || len(out.Consumers) == 0 {
		return err
	}
	fmt.Fprintln(env.Stdout)
	return savedConsumerRows(out.Consumers).Write(env.Stdout)
}

func savedConsumerRows(all []backup.Consumer) *cli.Rows {
	rows := cli.NewRows("TOPIC", "CONSUMER", "KIND", "FIRST OPEN", "DEAD", "SCHEDULED", "DELAYED")
	for _, c := range all {
		if c.Paused {
			c.Kind += ", paused"
		}
		rows.Add(c.Topic, c.Name, c.Kind, uint64(c.FirstOpen), c.Dead, c.ScheduledJobs, c.DelayedJobs)
	}
	return rows
}

// savedConsumersLine returns the line that counts the cursors and queues of a new file, or "" if it has none.
func savedConsumersLine(n int) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprintf("    Cursors and queues in the file: %d.\n", n)
}
