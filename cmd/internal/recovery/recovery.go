// Package recovery takes a stopped node out of a cluster that cannot continue: one that has lost its majority,
// whose only log is corrupt, or whose bootstrap never finished.
package recovery

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"github.com/logd-io/logd/cmd/internal/inspect"
	"github.com/logd-io/logd/internal/base/files"
	"github.com/logd-io/logd/internal/node/bootstrap"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/wire/lineage"
	"github.com/logd-io/logd/pkg/vfs"
)

// Options says what NewPlan examines besides the node.
type Options struct {
	Compare          []string // the other survivors: data directories, or files with an inspect.Listing as JSON
	AcceptCorruption bool     // plan although the node's data is corrupt or missing
	Meter            inspect.Meter
	Prepare          func(*inspect.Node) error // tells each data directory about the bucket; may be nil
}

// Plan is a rebuild that has changed nothing yet. Run carries it out.
type Plan struct {
	*datadir.Task
	Survivors []Survivor       // this node first
	IsBehind  bool             // another survivor may be the better choice
	Lost      []offline.Loss   // the records that this node lacks
	Salvage   *offline.Salvage // set if the log is corrupt
	KeptDir   string           // with a Salvage: where the original files go
	// IsMigration says that the gap switches data from before format 6 to the newest format.
	IsMigration bool
}

// Survivor says how much data a stopped node has.
type Survivor struct {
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

// NewPlan reads the whole log of o, and plans to make o the only voter of a new cluster.
func NewPlan(o *inspect.Node, opt Options) (_ *Plan, err error) {
	if opt.Prepare == nil {
		opt.Prepare = func(*inspect.Node) error { return nil }
	}
	if err := opt.Prepare(o); err != nil {
		return nil, err
	}
	others := make([]inspect.Listing, len(opt.Compare))
	for i, path := range opt.Compare {
		info, err := os.Stat(path)
		if err != nil {
			return nil, err
		}
		others[i], err = readSurvivor(path, info.IsDir(), opt)
		if err != nil {
			return nil, fmt.Errorf("-compare %s: %w", path, err)
		}
	}
	self, err := o.Examine(opt.Meter)
	if err != nil {
		return nil, err
	}
	p := &Plan{Lost: self.Lost, IsMigration: self.Format != 0 && offline.SwitchesForGap(self.Format, o.JumpTo)}
	// The operator has accepted the loss of an interrupted salvage already, and the node cannot start until it ends.
	isAccepted := opt.AcceptCorruption || o.IsSalvaging()
	if self.NeedsSalvage && isAccepted {
		err = p.planSalvage(o, opt.Meter)
	} else {
		p.Task, err = o.PlanRebuild(lineage.Successor(o.Cluster))
	}
	switch why := self.NextStart.Refused; {
	case err != nil && self.NeedsSalvage && !isAccepted:
		return nil, fmt.Errorf("%w. If no other node has the log, -dry-run lists what is lost, and -accept-damage saves the rest", err)
	case err != nil:
		return nil, err
	case why != "" && !isAccepted:
		return nil, fmt.Errorf("nothing was changed: %s. The new cluster would have no other copy, so compare the other survivors with -dry-run -compare, or see -accept-damage", why)
	}
	p.Survivors, p.IsBehind = compareSurvivors(p.Task, self, others)
	return p, nil
}

func (p *Plan) planSalvage(o *inspect.Node, meter inspect.Meter) (err error) {
	update, stop := meter()
	defer stop()
	p.Salvage, err = o.Salvage(update)
	if err != nil {
		return err
	}
	p.Task, err = o.PlanRebuildFrom(p.Salvage, lineage.Successor(o.Cluster))
	if err != nil {
		return err
	}
	p.Lost = p.Salvage.Lost
	p.KeptDir = o.KeptDir(p.Task)
	return nil
}

// Run rebuilds the node for which the plan was made.
func (p *Plan) Run(o *inspect.Node) error {
	if p.Salvage != nil {
		return o.RebuildFrom(p.Salvage, p.Task, Report(p.Salvage, p.KeptDir))
	}
	return o.Rebuild(p.Task)
}

// maxListing limits the file of a survivor, which lists every segment, topic and consumer.
const maxListing = 256 << 20

func readSurvivor(path string, isDir bool, opt Options) (d inspect.Listing, err error) {
	if isDir {
		err = inspect.With(path, func(o *inspect.Node) (err error) {
			if err = opt.Prepare(o); err == nil {
				d, err = o.Examine(opt.Meter)
			}
			return err
		})
		return d, err
	}
	b, err := files.ReadText(path, maxListing)
	if err == nil {
		err = json.Unmarshal(b, &d)
	}
	// Any JSON object decodes, and would pass for a survivor without data.
	if err == nil && d.DataDir == "" {
		err = errors.New("it is not the output of 'logd inspect list -format json'")
	}
	// A bad pack stops no start, since peers can repair it. The only node of a new cluster has no peers.
	for _, f := range d.Damage {
		if f.Kind == string(offline.FindPack) && d.NextStart.Refused == "" {
			d.NextStart.Refused = f.File + ": " + f.What
		}
	}
	return d, err
}

// compareSurvivors describes the data of each survivor, beginning with this node. The bool is true if another survivor
// may have more data, or is intact and has as much data while this node is corrupt. An intact survivor is labelled
// "has the most" only if no corrupt survivor may have a longer log.
func compareSurvivors(plan *datadir.Task, self inspect.Listing, others []inspect.Listing) (found []Survivor, behind bool) {
	best, hasUnknown := self, false
	for _, d := range others {
		// The length of a diverged or foreign log says nothing about this cluster's acknowledged records.
		if d.Diverged != "" || d.Cluster != plan.Former {
			continue
		}
		isIntact := d.NextStart.Refused == ""
		hasUnknown = hasUnknown || !isIntact && d.NextStart.Last == 0 // its log does not open
		isHealthier := isIntact && best.NextStart.Refused != ""
		if isMoreComplete(&d, &best) || isHealthier && !isMoreComplete(&best, &d) {
			best, behind = d, true
		}
	}
	for i, d := range append([]inspect.Listing{self}, others...) {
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
		found = append(found, Survivor{d.NodeID, d.DataDir, d.Cluster, n.LastTerm, n.Last, n.CommitKnown, n.Next, position, label})
	}
	return found, behind || hasUnknown
}

// isMoreComplete returns whether a's log is more complete than b's, as Raft compares logs.
func isMoreComplete(a, b *inspect.Listing) bool {
	x, y := a.NextStart, b.NextStart
	return x.LastTerm > y.LastTerm || x.LastTerm == y.LastTerm && x.Last > y.Last
}

// Forget removes the node's bootstrap promise, which commits it to one new cluster, and returns it. It first calls approve,
// whose error cancels it. If Forget is interrupted, the node finishes the removal at its next start.
func Forget(fsys vfs.FS, o *inspect.Node, approve func(bootstrap.Promise) error) (p bootstrap.Promise, _ error) {
	store, err := bootstrap.Open(fsys, o.Dir)
	if err != nil {
		return p, err
	}
	p, ok := store.Promised()
	if !ok {
		return p, fmt.Errorf("%s: %w", o.Dir, bootstrap.ErrNoPromise)
	}
	if err := approve(p); err != nil {
		return p, err
	}
	switch err := o.Unbind(p.Cluster); {
	case errors.Is(err, offline.ErrInCluster):
		return p, fmt.Errorf("%s is in cluster %s, which has begun: nothing was changed", o.Dir, o.Cluster)
	case err != nil:
		return p, err
	}
	// Remove the promise last, so that an interrupted command can be retried.
	return p, store.Forget()
}
