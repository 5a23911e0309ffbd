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

	"github.com/logd-io/logd/cmd/internal/inspect"
	"github.com/logd-io/logd/cmd/internal/recovery"
	"github.com/logd-io/logd/cmd/internal/validate"
	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/node/bootstrap"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/replica/store/bucket/s3"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/agent"
	"github.com/logd-io/logd/pkg/vfs"
)

func recoverCommand() cli.Command {
	return cli.Command{
		Name:     "recover",
		Synopsis: "Recover from a lost majority or a corrupt log",
		Args:     "<data dir>",
		Long: `Use this command if a cluster has permanently lost more than half of its voters. It makes one
stopped survivor the only node of a new cluster, which begins with all data of that node. Then
you start the other nodes empty and without bootstrap_expect, and they join as new ones.

Records are lost if they were acknowledged by a majority without this node. If there are
several survivors, choose the one with the most data: the highest term of the last entry and,
if that is equal, the highest index. -compare shows that.

The command reads the log and the packs of this node and of each directory in -compare. It
refuses a node with corrupt entries, or one that lacks packed records, which -dry-run lists.
For a survivor that you compare by its listing, run 'logd inspect verify' yourself.

It replaces missing and corrupt packs with what the node's other files have of their records.
With -accept-damage, readers get placeholders for the rest, or begin after them.

-accept-damage also salvages a corrupt log, such as that of a single server. Intact records keep
their offsets. The command lists what is lost before it asks, and copies the original log to a
folder corrupt-* in the data directory. If a change of settings may be lost, it suspends
retention, and prints the commands that resume it.

The new cluster has a new uuid. So nodes of the old cluster cannot connect to it if they come
back, and you have to restart the proxies. But the old nodes could then continue as the old
cluster, and clients that reach them would not notice. Make sure that the old nodes stay down,
or wipe them.

Cursors and queues resume from this node's state. The new cluster refuses the old cluster's
tokens (done and receipt), so unfinished records are redelivered. New records get offsets beyond
those of any lost ones, and the new cluster has the newest format.

If the cluster has a bucket, give -take-over and the bucket's settings. The command refuses a node
that is older than the restore point: use 'logd restore' then.

If the command is interrupted, run it again. Until it has finished, the node cannot start.`,
		Examples: `recover -dry-run /var/lib/logd/data
recover -accept-damage /var/lib/logd/data
recover -compare /mnt/node2/data /var/lib/logd/data
recover -compare n2.json /var/lib/logd/data
recover -take-over -config /etc/logd /var/lib/logd/data
recover -yes /var/lib/logd/data`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			yes := yesFlag(fs)
			dryRun := fs.Bool("dry-run", false, "show what the command would do, but change nothing")
			corrupt := fs.Bool("accept-damage", false, "continue although data is corrupt or missing: save the intact records, and list the lost ones")
			format := cli.FormatFlag(fs)
			settings := bucketFlags(fs, env)
			jumpTo := gapFlag(fs)
			takeOver := fs.Bool("take-over", false, "continue in the old cluster's bucket")
			withoutBucket := fs.Bool("without-bucket", false, "continue without the old cluster's bucket; if packs are evicted, that needs -accept-damage")
			var others listFlag
			fs.Var(&others, "compare", "`file|dir`: another survivor, as its data directory or what 'logd inspect list -format json' wrote\n(up to 256 MiB). May be repeated")
			return func(ctx context.Context, args []string) error {
				if *format == cli.JSON && !*yes && !*dryRun {
					return cli.Usagef("-format json cannot ask for confirmation: add -dry-run or -yes")
				}
				opt := recovery.Options{Compare: others, AcceptCorruption: *corrupt || *dryRun, Meter: entryMeter(ctx, env, "verifying")}
				switch {
				case *takeOver && *withoutBucket:
					return cli.Usagef("use either -take-over or -without-bucket")
				case *withoutBucket:
					opt.Prepare = (*inspect.Node).AbandonBucket
				case *takeOver:
					store, err := openOldBucket(env, settings.From)
					if err != nil {
						return err
					}
					defer store.Close()
					opt.Prepare = func(o *inspect.Node) error { return o.UseBucket(ctx, settings.retrying(env, store), false) }
				}
				return withStoppedNode(args, func(o *inspect.Node) error {
					o.JumpTo = jumpTo()
					plan, err := recovery.NewPlan(o, opt)
					if err != nil {
						return err
					}
					return rebuild(env, o, plan, *yes, *dryRun, *format)
				})
			}
		},
	}
}

func openOldBucket(env cli.Env, settings config.From) (*s3.Store, error) {
	conf, err := config.LoadBucket(settings)
	if err != nil {
		return nil, validate.Show(env, err)
	} else if conf.URL == "" {
		return nil, cli.Usagef("-take-over needs -bucket-url, or -config with a bucket block")
	}
	return agent.OpenBucket(conf, nil)
}

// listFlag is a flag that may be repeated.
type listFlag []string

func (l *listFlag) String() string     { return strings.Join(*l, ", ") }
func (l *listFlag) Set(s string) error { *l = append(*l, s); return nil }

type rebuildResult struct {
	Survivors []recovery.Survivor `json:"survivors"` // this node first
	NodeID    string              `json:"node_id"`
	ClusterID string              `json:"cluster_id"` // new
	FormerID  string              `json:"former_cluster_id"`
	Rebuilt   bool                `json:"recovered"` // false: with -dry-run
	Lost      []offline.Loss      `json:"lost,omitempty"`
	JumpTo    record.Offset       `json:"next_offsets_from,omitempty"`

	// Only the salvage of a corrupt log sets these.
	KeptDir           string   `json:"kept_dir,omitempty"`
	Warnings          []string `json:"warnings,omitempty"`
	RetentionCommands []string `json:"retention_commands,omitempty"`
}

func rebuild(env cli.Env, o *inspect.Node, plan *recovery.Plan, yes, dryRun bool, format cli.Format) error {
	if format == cli.Table {
		if err := writeRebuildPlan(env.Stdout, plan); err != nil {
			return err
		}
	}
	result := rebuildResult{
		Survivors: plan.Survivors, NodeID: plan.NodeID, ClusterID: plan.Cluster, FormerID: plan.Former, Rebuilt: !dryRun, Lost: plan.Lost, KeptDir: plan.KeptDir,
	}
	if plan.Salvage != nil {
		result.Warnings = recovery.Warnings(plan.Salvage, plan.KeptDir)
		result.RetentionCommands = recovery.RetentionCommands(plan.Salvage)
	}
	if plan.IsMigration {
		warnf(env)("%s", offline.MigrationWarning)
	}
	if dryRun {
		return format.Answer(env.Stdout, result, "")
	}
	if !yes {
		warning := ""
		if plan.IsBehind {
			warning = "\nAnother survivor has more data than this one, or may have. "
		}
		if err := confirm(env, format, warning, plan.NodeID); err != nil {
			return err
		}
	}
	if o.JumpTo != 0 { // the operator may have taken long to answer
		o.JumpTo = record.JumpTarget(time.Now())
	}
	result.JumpTo = o.JumpTo
	nextOffsets := "    Next offsets: " + nextOffsetFact(o.JumpTo).Value + ".\n"
	if identity.IsReadReplica(o.NodeID) {
		nextOffsets += "    This node was a read replica, and votes now: remove non_voter from its settings.\n"
	}
	progress := cli.ShowElapsed(env, "recovering")
	err := plan.Run(o)
	progress.Stop()
	if err != nil {
		return err
	}
	if plan.Salvage != nil {
		return format.Answer(env.Stdout, result, fmt.Sprintf("==> Recovered: %s is cluster %s now.\n"+nextOffsets+
			"    Start the node, and restart any separate proxies. Other nodes must join with empty data directories.\n"+
			"    %s has the original files, and this list as %s.\n"+
			"    No erasure reaches that folder: move it away once you have checked the server.\n",
			plan.NodeID, plan.Cluster, plan.KeptDir, offline.ReportFile))
	}
	return format.Answer(env.Stdout, result, fmt.Sprintf("==> Recovered: %s is cluster %s now.\n"+nextOffsets+
		"    Start the node. Move the data directories of the other nodes aside, and keep them until these nodes vote.\n%s    Then restart the proxies.\n",
		plan.NodeID, plan.Cluster, joinAdvice))
}

// writeRebuildPlan prints the survivors and what the command would do.
func writeRebuildPlan(w io.Writer, plan *recovery.Plan) error {
	hasTopics := slices.ContainsFunc(plan.Survivors, func(s recovery.Survivor) bool { return s.Position != s.NextOffset })
	rows := cli.NewRows("SURVIVOR", "CLUSTER", "LAST TERM", "LAST INDEX", "COMMIT KNOWN", nextColumn(hasTopics), "")
	for i, s := range plan.Survivors {
		name := cmp.Or(s.NodeID, s.DataDir)
		if i == 0 {
			name += " (this one)"
		}
		rows.Add(name, s.ClusterID, s.LastTerm, s.LastIndex, s.CommitKnown, s.Position, s.Says)
	}
	if err := rows.Write(w); err != nil {
		return err
	}
	if plan.Salvage != nil {
		_, err := fmt.Fprintf(w, `
%s
%s becomes the only voter of cluster %s,
with its intact records and a new log. If other nodes of its cluster are left, do not
continue: they may have everything. The original log is kept in %s.
`, recovery.Report(plan.Salvage, plan.KeptDir), plan.NodeID, plan.Cluster, plan.KeptDir)
		return err
	}
	writeLosses(w, plan.Lost)
	_, err := fmt.Fprintf(w, `
%s becomes the only voter of cluster %s,
by appending entries %d and %d of term %d to its log. All of its entries count as
committed from then on. Records that other nodes acknowledged and this one
lacks are lost. The nodes of cluster %s
must not start on their data again.
`, plan.NodeID, plan.Cluster, plan.Index, plan.Index+1, plan.Term, plan.Former)
	return err
}

func bootstrapForgetCommand() cli.Command {
	return cli.Command{
		Name:     "bootstrap forget",
		Synopsis: "Abandon a bootstrap that never finished",
		Args:     "<data dir>",
		Long: `Nodes that begin a cluster make a promise to it, once. If one of them is lost before the
cluster begins, the others wait forever; 'logd members -admin' shows that. Then stop all of
them, run this command on each, and start them again, so that they begin another cluster.

The command works on a stopped node without Raft state, and makes it a new node with a new
id, so that two clusters never count on the same node. If the node has state, it is in a
cluster, and the command changes nothing.

First make sure that no node of the promise has begun that cluster. Otherwise you get a
second cluster beside it.`,
		Examples: "bootstrap forget /var/lib/logd/data",
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			yes := yesFlag(fs)
			format := cli.FormatFlag(fs)
			return func(_ context.Context, args []string) error {
				if *format == cli.JSON && !*yes {
					return cli.Usagef("-format json cannot ask for confirmation: add -yes")
				}
				return withStoppedNode(args, func(o *inspect.Node) error { return forget(env, o, *yes, *format) })
			}
		},
	}
}

type forgetResult struct {
	Cluster string   `json:"cluster_id"`
	Servers []string `json:"servers"` // the node ids in the promise, including this node's old one
}

func forget(env cli.Env, o *inspect.Node, yes bool, format cli.Format) error {
	p, err := recovery.Forget(vfs.OS{}, o, func(p bootstrap.Promise) error {
		if yes {
			return nil
		}
		return confirm(env, format, fmt.Sprintf("This forgets the promise to %s.", p), p.Cluster)
	})
	if err != nil {
		return err
	}
	return format.Answer(env.Stdout, forgetResult{p.Cluster, p.Servers},
		fmt.Sprintf("==> Forgot cluster %s. This is a new node now; do the same on the other nodes of %s.\n", p.Cluster, strings.Join(p.Servers, ", ")))
}
