package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/google/uuid"

	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/internal/files"
	"github.com/logd-io/logd/pkg/replica/datadir"
	"github.com/logd-io/logd/pkg/replica/offline"
)

func recoverCommand() cli.Command {
	return cli.Command{
		Name:     "recover",
		Synopsis: "Rebuild a cluster that lost its majority",
		Args:     "<data dir>",
		Long: `Use this command if a cluster has lost more than half of its voters for good. It makes one
stopped survivor the only node of a new cluster, which begins with all data of that node. Then
you start the other nodes empty and without bootstrap_expect, and they join as new ones.

Records are lost if they were acknowledged by a majority without this node. If there are
several survivors, choose the one with the most data: the highest term of the last entry and,
if that is equal, the highest index. -compare shows that.

The command reads the whole log of this node and of each directory in -compare, and refuses
a node with damaged entries. For a survivor that you compare by its listing, run 'logd inspect
verify' yourself.

The new cluster has a new uuid. So nodes of the old cluster cannot connect to it if they come
back, and you have to restart the proxies. But the old nodes could then continue as the old
cluster, and clients that reach them would not notice. Make sure that the old nodes stay down,
or wipe them.

Cursors and queues resume from this node's state. The new cluster refuses the old cluster's
tokens (done and receipt), so consumers get their unfinished records again.

If the command is interrupted, run it again. Until it has finished, the node cannot start.`,
		Examples: `recover -dry-run /var/lib/logd/data
recover -compare /mnt/node2/data /var/lib/logd/data
recover -compare n2.json /var/lib/logd/data
recover -yes /var/lib/logd/data`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			yes := fs.Bool("yes", false, "do not ask for confirmation")
			dryRun := fs.Bool("dry-run", false, "show what the command would do, but change nothing")
			damaged := fs.Bool("accept-damage", false, "continue although data is damaged or missing: its records are lost, and new nodes cannot catch up past it")
			format := cli.FormatFlag(fs)
			var others listFlag
			fs.Var(&others, "compare", "`file|dir`: another survivor, as its data directory or what 'logd inspect list -format json' wrote.\nMay be repeated")
			return func(ctx context.Context, args []string) error {
				if *format == cli.JSON && !*yes && !*dryRun {
					return cli.Usagef("-format json cannot ask for confirmation: add -dry-run or -yes")
				}
				o, err := openOffline(args)
				if err != nil {
					return err
				}
				r := rebuild{env: env, dir: args[0], o: o, yes: *yes, dryRun: *dryRun, acceptsDamage: *damaged, format: *format}
				return errors.Join(r.run(ctx, others), o.Close())
			}
		},
	}
}

// listFlag is a flag that may be repeated.
type listFlag []string

func (l *listFlag) String() string     { return strings.Join(*l, ", ") }
func (l *listFlag) Set(s string) error { *l = append(*l, s); return nil }

type rebuild struct {
	env         cli.Env
	dir         string
	o           *offline.Node
	yes, dryRun bool
	format      cli.Format

	acceptsDamage bool
}

// The types for -format json.
type (
	rebuildResult struct {
		Survivors []survivorJSON `json:"survivors"` // this node first
		NodeID    string         `json:"node_id"`
		ClusterID string         `json:"cluster_id"` // new
		FormerID  string         `json:"former_cluster_id"`
		Rebuilt   bool           `json:"recovered"` // false: with -dry-run
	}
	survivorJSON struct {
		NodeID      string `json:"node_id"`
		DataDir     string `json:"data_dir"`
		ClusterID   string `json:"cluster_id"`
		LastTerm    uint64 `json:"last_term"`
		LastIndex   uint64 `json:"last_index"`
		CommitKnown uint64 `json:"commit_known_index"`
		NextOffset  uint64 `json:"next_offset"` // the next offset of the topic "default"
		Position    uint64 `json:"position"`
		Says        string `json:"says"` // "has the most", "of another cluster", "diverged", "damaged: <why>" or ""
	}
)

func (r *rebuild) run(ctx context.Context, compare []string) error {
	others, err := readSurvivors(ctx, r.env, compare)
	if err != nil {
		return err
	}
	plan, err := r.o.PlanRebuild(uuid.NewString())
	if err != nil {
		return err
	}
	self, err := examine(ctx, r.env, r.dir, r.o)
	if err != nil {
		return err
	}
	if damage := self.NextStart.Refused; damage != "" && !r.dryRun && !r.acceptsDamage {
		return fmt.Errorf("nothing was changed: %s. The new cluster would have no other copy, so compare the other survivors with -dry-run -compare, or see -accept-damage", damage)
	}
	found, behind := compareSurvivors(plan, self, others)
	shown := rebuildResult{found, plan.NodeID, plan.Cluster, plan.Former, !r.dryRun}
	if r.format == cli.JSON {
		if !r.dryRun {
			if err := r.o.Rebuild(plan); err != nil {
				return err
			}
		}
		return cli.WriteJSON(r.env.Stdout, shown)
	}
	if err := r.show(plan, found); err != nil {
		return err
	}
	if r.dryRun {
		return nil
	}
	if !r.yes {
		warning := ""
		if behind {
			warning = "\nAnother survivor has more data than this one, or may have. "
		}
		if err := confirm(r.env, r.format, warning, plan.NodeID); err != nil {
			return err
		}
	}
	if err := r.o.Rebuild(plan); err != nil {
		return err
	}
	_, err = fmt.Fprintf(r.env.Stdout, "==> Recovered: %s is cluster %s now.\n"+
		"    Start it. Move the data directories of the other nodes aside, and keep them until these nodes vote.\n%s    Then restart the proxies.\n",
		plan.NodeID, plan.Cluster, joinAdvice)
	return err
}

// joinAdvice explains how to add nodes to a single-node cluster. Empty nodes that still have bootstrap_expect could
// find each other first, and bootstrap a second cluster.
const joinAdvice = "    Remove bootstrap_expect from the other nodes, or they may begin a second cluster. Start them empty: they join this one.\n"

// readSurvivors reads the descriptions of the other survivors.
func readSurvivors(ctx context.Context, env cli.Env, compare []string) (others []inspection, err error) {
	for _, path := range compare {
		info, err := os.Stat(path)
		if err != nil {
			return nil, err
		}
		var d inspection
		if info.IsDir() {
			d, err = readSurvivor(ctx, env, path)
		} else {
			var b []byte
			if b, err = os.ReadFile(path); err == nil {
				b, err = files.UTF8(b)
			}
			if err == nil {
				err = json.Unmarshal(b, &d)
			}
			if err == nil && d.DataDir == "" {
				err = errors.New("it is not the output of 'logd inspect list -format json'")
			}
		}
		if err != nil {
			return nil, fmt.Errorf("-compare %s: %w", path, err)
		}
		others = append(others, d)
	}
	return others, nil
}

func readSurvivor(ctx context.Context, env cli.Env, dir string) (inspection, error) {
	o, err := openOffline([]string{dir})
	if err != nil {
		return inspection{}, err
	}
	d, err := examine(ctx, env, dir, o)
	return d, errors.Join(err, o.Close())
}

// examine reads a survivor's whole log, and returns its listing. NextStart.Refused also names damaged entries and
// missing data that would not stop a start.
func examine(ctx context.Context, env cli.Env, dir string, o *offline.Node) (inspection, error) {
	v, err := verify(ctx, env, o)
	if err != nil {
		return inspection{}, err
	}
	d := newInspection(dir, o, v.Next)
	if f, ok := o.DamagedEntry(v); ok && d.NextStart.Refused == "" {
		d.NextStart.Refused = fmt.Sprintf("entry %d cannot be read (%s: %s)", f.Index, f.Path, f.What)
	}
	d.NextStart.Refused = cmp.Or(d.NextStart.Refused, v.RebuildRisk)
	return d, nil
}

// compareSurvivors describes the data of each survivor, beginning with this node. The bool is true if another survivor
// may have more data, or is intact and has as much data while this node is damaged. An intact survivor is labelled
// "has the most" only if no damaged survivor may have a longer log.
func compareSurvivors(plan *datadir.Task, self inspection, others []inspection) (found []survivorJSON, behind bool) {
	best, hasUnknown := self, false
	for _, d := range others {
		if d.Diverged != "" || d.Cluster != plan.Former {
			continue
		}
		isIntact := d.NextStart.Refused == ""
		hasUnknown = hasUnknown || !isIntact && d.NextStart.Last == 0 // its log does not open
		if isMoreComplete(&d, &best) || isIntact && best.NextStart.Refused != "" && !isMoreComplete(&best, &d) {
			best, behind = d, true
		}
	}
	for i, d := range append([]inspection{self}, others...) {
		label := ""
		switch {
		case d.NextStart.Refused != "":
			label = "damaged: " + d.NextStart.Refused
		case d.Diverged != "":
			label = "diverged"
		case d.Cluster != plan.Former && i > 0:
			label = "of another cluster"
		case d.DataDir == best.DataDir && d.NodeID == best.NodeID && !hasUnknown:
			label = "has the most"
		}
		n := d.NextStart
		position := max(uint64(n.NextPosition), n.Next) // the listing of a version without topics has only the offset
		found = append(found, survivorJSON{d.NodeID, d.DataDir, d.Cluster, n.LastTerm, n.Last, n.CommitKnown, n.Next, position, label})
	}
	return found, behind || hasUnknown
}

// show prints the survivors and what the command would do.
func (r *rebuild) show(plan *datadir.Task, found []survivorJSON) error {
	hasTopics := slices.ContainsFunc(found, func(s survivorJSON) bool { return s.Position != s.NextOffset })
	rows := cli.NewRows("SURVIVOR", "CLUSTER", "LAST TERM", "LAST INDEX", "COMMIT KNOWN", nextColumn(hasTopics), "")
	for i, s := range found {
		name := s.NodeID
		if name == "" {
			name = s.DataDir
		}
		if i == 0 {
			name += " (this one)"
		}
		rows.Add(name, s.ClusterID, s.LastTerm, s.LastIndex, s.CommitKnown, s.Position, s.Says)
	}
	if err := rows.Write(r.env.Stdout); err != nil {
		return err
	}
	_, err := fmt.Fprintf(r.env.Stdout, `
%s becomes the only voter of cluster %s,
by appending entries %d and %d of term %d to its log. All of its entries count as
committed from then on. Records that other nodes acknowledged and this one
lacks are lost. The nodes of cluster %s
must not start on their data again.
`, plan.NodeID, plan.Cluster, plan.Index, plan.Index+1, plan.Term, plan.Former)
	return err
}

// isMoreComplete returns whether a's log is more complete than b's, as Raft compares logs.
func isMoreComplete(a, b *inspection) bool {
	x, y := a.NextStart, b.NextStart
	return x.LastTerm > y.LastTerm || x.LastTerm == y.LastTerm && x.Last > y.Last
}

// confirm makes the user type id, such as a node's id or a topic's name, before a change that cannot be undone.
// It prints the warning before the question. Both go to stderr if stdout is for JSON.
func confirm(env cli.Env, format cli.Format, warning, id string) error {
	w := env.Stdout
	if format == cli.JSON {
		w = env.Stderr
	}
	fmt.Fprintf(w, "%s\nType %s to continue: ", warning, id)
	line, err := bufio.NewReader(env.Stdin).ReadString('\n')
	if strings.TrimSpace(line) != id {
		return errors.Join(errors.New("nothing was changed: the answer did not match (-yes skips the question)"), ignoreEOF(err))
	}
	return nil
}

// ignoreEOF returns nil if err is io.EOF, and otherwise err.
func ignoreEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}
