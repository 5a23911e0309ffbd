package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/datadir"
	"github.com/logd-io/logd/pkg/replica/export"
	"github.com/logd-io/logd/pkg/replica/offline"
	"github.com/logd-io/logd/pkg/vfs"
)

func inspectImportCommand() cli.Command {
	return cli.Command{
		Name:     "inspect import",
		Synopsis: "Restore a backup as a new cluster",
		Args:     "<data dir>",
		Long: `Makes a data directory for a node that is a new cluster with a new uuid, and restores the
topics, records, cursors and queues of a backup with their old offsets. Other nodes can then
join it with empty data directories, and without bootstrap_expect. -name must be the name in the
node's certificate.

Retention counts from the time when a record was first appended. To keep the records of an
old backup, give -without-ages, and start the nodes without retain and retain_age.

A backup does not contain what the cluster knew about producers. If a producer repeats an old
batch, the batch is appended again. The command refuses an incomplete or damaged backup. If
it fails, no node can start in the new directory, and you can remove it.`,
		Examples: `inspect import -i records.logd -name node1 /var/lib/logd/data
inspect import -name node1 /var/lib/logd/data <records.logd`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			file := fs.String("i", "-", "`file` to read; - is stdin. Default: -")
			name := fs.String("name", "", "`name` in the node's certificate")
			withoutAges := fs.Bool("without-ages", false, "do not restore the ages of the topics, so that all follow the setting retain")
			format := cli.FormatFlag(fs)
			return func(ctx context.Context, args []string) error {
				switch {
				case len(args) != 1:
					return cli.Usagef("give exactly one data directory, which must be new or empty")
				case *name == "":
					return cli.Usagef("-name is needed: the name in the node's certificate")
				}
				im := offline.Import{FS: vfs.OS{}, Home: args[0], Dir: datadir.Subdir, Name: *name, Cluster: uuid.NewString(), WithoutAges: *withoutAges, Now: time.Now()}
				return inspectImport(ctx, env, *file, im, *format)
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

func inspectImport(ctx context.Context, env cli.Env, file string, im offline.Import, format cli.Format) error {
	in, err := openInput(env, file)
	if err != nil {
		return err
	}
	defer in.Close()
	if f, ok := in.(*os.File); ok && isFile(file) { // a file, unlike a pipe, can be read twice: verify it before creating anything
		if _, _, err := export.Check(f); err != nil {
			return fmt.Errorf("%s: %w", file, err)
		}
		if _, err := f.Seek(0, io.SeekStart); err != nil {
			return err
		}
	}
	var imported atomic.Uint64
	progress := cli.ShowProgress(env, func() string { return fmt.Sprintf("importing: %d records", imported.Load()) })
	im.Progress = func(records uint64) error {
		imported.Store(records)
		return context.Cause(ctx)
	}
	result, err := im.Run(in)
	progress.Stop()
	if err != nil {
		return err
	}
	warnOfExpired(env.Stderr, result.Expired)
	defaultTopic := export.Default(result.Topics)
	s := importResult{
		DataDir: im.Home, NodeID: result.NodeID, Cluster: im.Cluster, First: defaultTopic.First, Next: defaultTopic.Next,
		Topics: savedTopics(result.Topics), Consumers: savedConsumers(result.Consumers),
	}
	if format == cli.JSON {
		return cli.WriteJSON(env.Stdout, s)
	}
	facts := []cli.Fact{
		{Name: "Data Dir", Value: s.DataDir},
		{Name: "Node", Value: s.NodeID},
		{Name: "Cluster", Value: s.Cluster + " (new)"},
		{Name: "Records", Value: strings.TrimPrefix(contentsText(result.Topics), "the records ")},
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

// warnOfExpired tells the operator about the records that the node will delete when it starts.
func warnOfExpired(w io.Writer, expired map[string]uint64) {
	if len(expired) == 0 {
		return
	}
	var records uint64
	for _, n := range expired {
		records += n
	}
	fmt.Fprintf(w, "Warning: %d records are past the ages of their topics, such as %q, and the node will delete them when it starts.\n"+
		"To keep them, import into an empty directory again, with -without-ages.\n", records, slices.Min(slices.Collect(maps.Keys(expired))))
}
