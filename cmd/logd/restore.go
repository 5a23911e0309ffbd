package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/logd-io/logd/cmd/internal/backup"
	"github.com/logd-io/logd/cmd/internal/validate"
	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/pkg/agent"
	"github.com/logd-io/logd/pkg/vfs"
)

func restoreCommand() cli.Command {
	return cli.Command{
		Name:     "restore",
		Synopsis: "Restore a backup or a bucket as a new cluster",
		Args:     "<data dir>",
		Long: `Makes the data directory for 'logd serve', or for the first node of a new cluster, with the
topics, records, keys, cursors and jobs of the backup or the bucket in -from.

A backup is a file from 'logd backup' or 'logd inspect export', and may be compressed with gzip
or zstd. The command refuses an incomplete or corrupt one. The time since the backup does not
count towards the records' ages. With a file, the only other options are -name, -no-gap,
-without-ages and -format.

From a bucket, the command restores the newest restore point. By default it only reads the
source, whose cluster may keep running. It copies the objects to the empty prefix in -config,
LOGD_BUCKET_URL or -bucket-url. Without one, it downloads all records. It reaches the source
with the same settings, unless the -from-* flags give others.

With -take-over it copies nothing, and the new cluster continues in the source's prefix. All
nodes of the old cluster must be stopped, and must never start on their data again.

The command waits while the store throttles or fails. If a restore from a bucket is interrupted,
run it again: it keeps what it has copied. After an interrupted restore from a file, empty the
directory first. Until a restore has finished, no node starts in the directory.`,
		Examples: `restore -from records.logd /var/lib/logd/data
restore -from s3://logs/prod -take-over -config /etc/logd /var/lib/logd/data
restore -from s3://logs/prod -bucket-url s3://logs/drill data
restore -from s3://logs/prod -from-endpoint http://127.0.0.1:9000 data`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			target := bucketFlags(fs, env)
			source := map[string]string{}
			format := cli.FormatFlag(fs)
			sourceFlag := func(name, path, usage string) {
				fs.Func(name, usage, func(value string) error { source[path] = value; return nil })
			}
			sourceFlag("from", "bucket.url", "`file|URL` of the source: a backup (- is stdin), or the old cluster's bucket and prefix, like s3://name/prefix")
			sourceFlag("from-endpoint", "bucket.endpoint", "`URL` of the source's store")
			sourceFlag("from-region", "bucket.region", "the source's `region`")
			sourceFlag("from-addressing-style", "bucket.addressing_style", "`auto|path|virtual`: the addressing style of the source's store")
			sourceFlag("from-ca-file", "bucket.ca_file", "`file` with the CA of the source's store")
			sourceFlag("from-credentials-file", "bucket.credentials_file", "`file` with credentials for the source")
			r := offline.Restore{FS: vfs.OS{}, Dir: datadir.Subdir}
			fs.StringVar(&r.Name, "name", "node1", "`name` in the node's certificate; logd serve accepts any. Default: node1")
			fs.BoolVar(&r.AcceptDamage, "accept-damage", false, "continue although objects are missing or corrupt: their records are lost")
			fs.BoolVar(&r.SkipIfRestored, "skip-if-restored", false, "succeed without any change if a restore from this source has finished in the directory; for init containers")
			jumpTo := gapFlag(fs)
			withoutAges := withoutAgesFlag(fs)
			takeOver := fs.Bool("take-over", false, "continue in the source's prefix; the old cluster must be stopped")
			return func(ctx context.Context, args []string) error {
				switch from := source["bucket.url"]; {
				case len(args) != 1 || args[0] == "":
					return cli.Usagef("give exactly one data directory, which must be new or empty")
				case from == "":
					return cli.Usagef("-from is required: " + restoreSources)
				case r.Name == "":
					return cli.Usagef("-name is empty: give the name in the node's certificate")
				case !strings.Contains(from, "://"):
					if err := checkFileSource(fs, from); err != nil {
						return err
					}
					o := backup.RestoreOptions{DataDir: args[0], Name: r.Name, JumpTo: jumpTo(), WithoutAges: *withoutAges}
					return restoreBackup(ctx, env, "Restored", from, o, *format)
				case *withoutAges:
					return cli.Usagef("-without-ages is for a backup's file, but -from names a bucket")
				}
				from, to, err := loadRestoreBuckets(target.From, source)
				if err != nil {
					return validate.Show(env, err)
				}
				r.Home = args[0]
				r.JumpTo = jumpTo()
				return restore(ctx, env, r, target, from, to, *takeOver, *format)
			}
		},
	}
}

const restoreSources = "a file from logd backup, or the url in the old cluster's bucket block, like s3://name/prefix"

// checkFileSource refuses a -from that names no file, and the options that only a restore from a bucket would obey.
func checkFileSource(fs *flag.FlagSet, file string) (err error) {
	if info, err := os.Stat(file); file != "-" && (errors.Is(err, os.ErrNotExist) || err == nil && info.IsDir()) {
		return fmt.Errorf("-from %q is not a file: give %s", file, restoreSources)
	}
	fs.Visit(func(f *flag.Flag) {
		if !slices.Contains([]string{"from", "name", "no-gap", "without-ages", "format"}, f.Name) {
			err = cli.Usagef("-%s is for a bucket, but -from names a file", f.Name)
		}
	})
	return err
}

func loadRestoreBuckets(settings config.From, source map[string]string) (from, to config.Bucket, err error) {
	to, err = config.LoadBucket(settings)
	if err != nil && to.URL != "" { // without a URL, the settings are only for the source
		return from, to, err
	}
	maps.Copy(settings.Flags, source)
	from, err = config.LoadBucket(settings)
	return from, to, err
}

func restore(ctx context.Context, env cli.Env, r offline.Restore, access *bucketAccess, from, to config.Bucket, takeOver bool, format cli.Format) error {
	source, err := agent.OpenBucket(from, nil)
	if err != nil {
		return fmt.Errorf("-from: %w", err)
	}
	defer source.Close()
	r.From = access.retrying(env, source)
	if to.URL != "" {
		target, err := agent.OpenBucket(to, nil)
		if err != nil {
			return err
		}
		defer target.Close()
		r.To = access.retrying(env, target)
		// A take-over copies nothing, so a node with another bucket would not find its packs.
		if takeOver && target.URL() != source.URL() {
			return cli.Usagef("-take-over continues in %s, but the node's bucket is %s. Omit -take-over to copy, or correct the url", source.URL(), target.URL())
		}
	}
	if takeOver {
		r.To = r.From
		warnf(env)("taking over %s: all nodes of its cluster must be stopped, and must never start on their data again", source.URL())
	}
	var done, total atomic.Int64
	r.Progress = func(bytes, all int64) { done.Store(bytes); total.Store(all) }
	progress := cli.ShowProgress(env, func() string {
		return fmt.Sprintf("restoring: %s of %s", syntax.Size(uint64(done.Load())), syntax.Size(uint64(total.Load())))
	})
	r.OnResume = func() { warnf(env)("resuming the unfinished restore in %s", r.Home) }
	out, err := r.Run(ctx)
	progress.Stop()
	if err == nil || errors.Is(err, offline.ErrLostRecords) {
		for _, why := range out.BadObjects {
			warnf(env)("%s", why)
		}
		for _, l := range out.Lost {
			fmt.Fprintf(env.Stderr, "The bucket lacks %s.\n", l)
		}
	}
	if out.IsMigrated {
		warnf(env)("%s", offline.MigrationWarning)
	}
	switch {
	case errors.As(err, new(bucket.TransientError)):
		return fmt.Errorf("%w. Run the command again to resume", err)
	case err != nil:
		return err
	case format == cli.JSON:
		return cli.WriteJSON(env.Stdout, out)
	case out.IsSkipped:
		_, err := fmt.Fprintf(env.Stdout, "==> %s is already restored from %s. Nothing was changed.\n", r.Home, source.URL())
		return err
	}
	return writeRestored(env, &r, &out)
}

func writeRestored(env cli.Env, r *offline.Restore, out *offline.RestoreResult) error {
	point := "of an unknown time"
	location := "on this disk"
	setting := "no bucket, or an empty prefix"
	if !out.Time.IsZero() {
		point = fmt.Sprintf("%s, %s ago", out.Time.Format(time.RFC3339), syntax.Duration(max(time.Since(out.Time), 0).Round(time.Second)))
	}
	if out.IsHeadless {
		point = "the newest complete one, since the head leads to none. Its predecessor: " + point
	}
	if r.To != nil {
		location = "in " + r.To.URL()
		setting = "the bucket " + r.To.URL()
	}
	failed := cli.WriteFacts(env.Stdout, "Restored", []cli.Fact{
		{Name: "Data Dir", Value: r.Home},
		{Name: "Node", Value: out.NodeID},
		{Name: "Cluster", Value: out.Cluster + " (new)"},
		{Name: "Restore Point", Value: point},
		{Name: "Topics", Value: fmt.Sprint(out.Topics)},
		{Name: "Cursors and Queues", Value: fmt.Sprint(out.Consumers)},
		{Name: "Records", Value: syntax.Size(uint64(out.Bytes)) + " " + location},
		nextOffsetFact(out.JumpTo),
	})
	_, err := fmt.Fprintf(env.Stderr, "    Changes after the restore point are not restored, so repeat later erasures.\n"+
		"    Start logd serve, or logd agent with a certificate for %s, on this directory. Give it %s.\n%s    Then restart the proxies.\n", r.Name, setting, joinAdvice)
	return cmp.Or(failed, err)
}
