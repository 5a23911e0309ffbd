package offline

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/lineage"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/vfs"
	"github.com/logd-io/logd/pkg/vfs/overlay"
)

// Restore describes the data directory to create from a bucket's restore point.
type Restore struct {
	FS      vfs.FS
	Home    string // the data directory to make; absent, empty, or that of an unfinished restore
	Dir     string // the replica's, within it
	Name    string // the certificate name of the node
	Cluster string // uuid of the new cluster; empty: a successor of the bucket's. An unfinished restore keeps its own
	From    bucket.Store
	// To is the new cluster's bucket. If it is From, the cluster takes that over. If it is nil, all packs go onto the disk.
	To           bucket.Store
	AcceptDamage bool
	// JumpTo is the record.JumpTarget at which the topics continue; 0: where the restore point ends.
	JumpTo record.Offset
	// SkipIfRestored makes Run succeed without any change if a restore from the same URL has finished in Home.
	SkipIfRestored bool
	Progress       func(bytes, total int64) // may be nil
	OnResume       func()                   // called if Home has an unfinished restore; may be nil
}

// RestoreResult describes the result of a restore.
type RestoreResult struct {
	NodeID  string    `json:"node_id"`
	Cluster string    `json:"cluster_id"`
	Former  string    `json:"former_cluster_id"`
	Time    time.Time `json:"restore_point,omitzero"` // it has all that was acknowledged before
	// IsHeadless says that the head has not named the point. It may then be newer than Time.
	IsHeadless bool          `json:"without_head,omitempty"`
	Topics     int           `json:"topics"`
	Consumers  int           `json:"consumers"`
	Bytes      int64         `json:"pack_bytes"`
	JumpTo     record.Offset `json:"next_offsets_from,omitempty"` // see Restore
	BadObjects []string      `json:"bad_objects,omitempty"`       // what is wrong with each
	Lost       []Loss        `json:"lost,omitempty"`
	// IsMigrated says that the point's format was older than 6, and that the gap has needed the switch to the newest.
	IsMigrated bool `json:"migrated,omitempty"`
	// IsSkipped says that an earlier run has finished. Only the uuids of the clusters are then set.
	IsSkipped bool `json:"skipped,omitempty"`
}

// ErrLostRecords refuses a restore without AcceptDamage. The result lists the records.
var ErrLostRecords = errors.New("records are lost with missing or corrupt objects. Bring the objects back and run the command again, or restore the rest with -accept-damage")

// Run creates the data directory for the only node of a new cluster. Until it succeeds, no node starts there. A further run
// begins again at the newest restore point, and keeps the files that are already in place.
func (c Restore) Run(ctx context.Context) (RestoreResult, error) {
	r := &restorer{Restore: c, dir: path.Join(c.Home, c.Dir)}
	if c.SkipIfRestored {
		switch done, err := datadir.ReadRestored(c.FS, r.dir); {
		case err != nil:
			return r.out, fmt.Errorf("cannot tell whether %s is restored: %w", c.Home, err)
		case done != nil && done.Source == c.From.URL(): // its process may have been killed before the last sync
			return RestoreResult{Cluster: done.Cluster, Former: done.Former, IsSkipped: true}, c.FS.SyncDir(r.dir)
		}
	}
	err := r.run(ctx)
	return r.out, err
}

type restorer struct {
	Restore
	dir  string
	out  RestoreResult
	m    *machine.Machine
	term uint64 // of the entries that make m the new cluster's
	disk *pack.Store
	task datadir.Task // as stored; zero until a run has begun

	source, target         *listedBucket // target is nil without To
	sourceHead, targetHead bucket.Head
	transferred            map[manifest.File]bool // a newer restore point does not verify these again
	copies                 *copyJournal           // open during transferFiles, for a copy
}

func (r *restorer) run(ctx context.Context) (err error) {
	if err := errors.Join(identity.CheckNode(r.Name+".00000000"), r.checkHome()); err != nil {
		return err
	}
	if r.task.Kind != "" && r.OnResume != nil {
		r.OnResume()
	}
	if err := r.readBuckets(ctx); err != nil {
		return err
	}
	if err := r.FS.MkdirAll(r.dir); err != nil {
		return fmt.Errorf("create %s: %w", r.dir, err)
	}
	locks, err := lockAll(r.FS, r.Home, r.dir)
	defer func() { err = errors.Join(err, unlock(locks)) }()
	if err == nil {
		err = r.checkHome() // a node may have run there meanwhile
	}
	if err != nil {
		return err
	}
	// The task is durable before any data, so that no node starts on half a restore.
	if err := r.storeTask(); err != nil {
		return err
	}
	r.out.NodeID, err = datadir.LoadNodeID(r.FS, r.Home, r.Name)
	if err != nil {
		return err
	}
	for _, step := range []func(context.Context) error{r.transfer, r.repair, r.beginCluster} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	if err := datadir.WriteClusterID(r.FS, r.dir, r.Cluster); err != nil {
		return err
	}
	r.out.Cluster = r.Cluster
	r.out.JumpTo = r.JumpTo
	r.out.Bytes = r.m.Manifest().Runs.Size()
	for range r.m.Topics() {
		r.out.Topics++
	}
	for range r.m.Consumers() {
		r.out.Consumers++
	}
	if err := removeCopyJournal(r.FS, r.dir); err != nil {
		return err
	}
	return datadir.EndRestore(r.FS, r.dir)
}

func (r *restorer) storeTask() error {
	r.task = datadir.Task{Kind: datadir.TaskRestore, Cluster: r.Cluster, Former: r.out.Former, Source: r.From.URL(), Tokens: r.task.Tokens}
	return r.task.Begin(r.FS, r.dir)
}

// checkHome accepts an unfinished restore, whose uuid it adopts, and what a crash leaves before the task is durable.
func (r *restorer) checkHome() error {
	task, err := datadir.ReadTask(r.FS, r.dir)
	if err != nil {
		return err
	}
	if task != nil && task.Kind == datadir.TaskRestore {
		r.task = *task
		r.Cluster = task.Cluster
		return nil
	}
	for dir, allowed := range map[string][]string{r.Home: {"lost+found", "lock", r.Dir}, r.dir: {datadir.LockFile, datadir.TaskFile + vfs.TempSuffix}} {
		names, err := r.FS.List(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(allowed, name) }) {
			return fmt.Errorf("%s is not empty: a restore makes a new data directory. If one has finished there, start the node", r.Home)
		}
	}
	return nil
}

// readBuckets loads the restore point, and checks the target.
func (r *restorer) readBuckets(ctx context.Context) (err error) {
	r.sourceHead, err = readHead(ctx, r.From)
	if err != nil {
		return err
	}
	// The listing follows the head. An earlier one could lack the files of the head's point.
	r.source, err = listBucket(ctx, r.From)
	if err != nil {
		return err
	}
	if err := r.readPoint(); err != nil {
		return err
	}
	r.Cluster = cmp.Or(r.Cluster, lineage.Successor(r.m.Cluster))
	if err := identity.CheckCluster(r.Cluster); err != nil {
		return err
	}
	r.out.Former = r.m.Cluster
	if r.m.Cluster == r.Cluster { // an interrupted run has published this point
		r.out.Former = r.task.Former
	}
	// The new cluster's files must have higher numbers than any object, also one from after the point (S4).
	r.term = max(r.m.Term(), r.m.Manifest().Last.Term, r.source.lastTerm) + 1
	if r.To == nil {
		return nil
	}
	r.target = r.source
	r.targetHead = r.sourceHead
	if r.To != r.From {
		r.targetHead, err = readHead(ctx, r.To)
		if err != nil {
			return err
		}
		r.target, err = listBucket(ctx, r.To)
		if err != nil {
			return err
		}
		// The new cluster's sweeps would delete whatever else the prefix has.
		if !r.canFillTarget() {
			return fmt.Errorf("%s is not empty. Give the new cluster an empty prefix or, to continue in that of -from, give -take-over", r.To.URL())
		}
		r.term = max(r.term, r.target.lastTerm+1)
		r.target.verifies = true // an earlier run may have ended between copying an object and verifying it
	}
	return bucket.Check(ctx, r.To, func(string) {})
}

// canFillTarget reports whether the target is empty, or has only this restore's copies.
func (r *restorer) canFillTarget() bool {
	head := &r.targetHead
	if head.Cluster != r.Cluster {
		return head.Version == "" && len(r.target.sizes) == 0
	}
	// The uuid is no proof. An earlier run may have taken the prefix over, or a cluster may run on a clone of this directory.
	return len(head.Points) == 0 || slices.Contains(r.task.Tokens, head.Token)
}

func (r *restorer) readPoint() (err error) {
	if n := len(r.sourceHead.Points); n > 0 {
		point := &r.sourceHead.Points[n-1]
		r.out.Time = point.Time
		r.out.IsHeadless = false
		r.m, err = r.source.thaw(point)
		if !bucket.IsBad(err) {
			return err
		}
		// An earlier point lacks acknowledged records, so only the operator may choose it.
		if !r.AcceptDamage {
			return fmt.Errorf("the restore point of %s is damaged: %w. Bring the object back, or use an earlier point with -accept-damage", point.Time.Format(time.RFC3339), err)
		}
	}
	r.out.IsHeadless = true
	r.m, r.out.Time, err = r.source.searchPoint()
	return err
}

// repair replaces the runs that have bad objects, as a rebuild does.
func (r *restorer) repair(context.Context) (err error) {
	if r.out.BadObjects == nil {
		return nil
	}
	if err := r.install(); err != nil {
		return err
	}
	o := &Node{fs: r.FS, home: r.Home, dir: r.dir, bucket: r.source}
	defer func() { err = errors.Join(err, o.Close()) }()
	o.Store, err = raftstore.Inspect(overlay.New(r.FS), r.dir, o.addFinding)
	if err != nil {
		return err
	}
	if err := o.openPacks(r.From, r.m.Manifest().Last); err != nil {
		return err
	}
	entries, err := o.repack(r.term, func(lost []Loss) error {
		r.out.Lost = lost
		if lost != nil && !r.AcceptDamage {
			return ErrLostRecords
		}
		return nil
	})
	if err != nil {
		return err
	}
	r.disk, err = pack.Open(r.FS, r.dir)
	if err != nil {
		return err
	}
	return r.apply(entries...)
}

func (r *restorer) apply(entries ...[]byte) error {
	for _, data := range entries {
		var result machine.Result
		if _, err := r.m.Apply(r.m.Applied+1, r.term, false, data, &result); err != nil {
			return err
		}
		if result.Change == machine.Stale {
			return fmt.Errorf("the restored state refuses entry %d", r.m.Applied)
		}
	}
	return nil
}

// beginCluster stores the state of the new cluster: first on the disk (B3), then as the restore point of its bucket.
func (r *restorer) beginCluster(ctx context.Context) error {
	last := later(r.m.Manifest().Last, manifest.Number{Term: r.term})
	last.Counter++
	entries := [][]byte{entry.Swap(&manifest.Swap{Last: last})} // what was uploaded after the point becomes obsolete
	if r.m.Cluster != r.Cluster {                               // otherwise an interrupted run has published this point
		entries = append(entries, entry.ReplaceCluster(r.m.Cluster, r.Cluster))
	}
	r.out.IsMigrated = SwitchesForGap(r.m.Format(), r.JumpTo)
	entries = append(entries, jumpEntries(r.m, entry.Jump{To: r.JumpTo, Pause: pauseSince(r.out.Time)})...)
	state := manifest.Bucket{Term: r.term}
	if r.To != nil { // it names no point, so the first leader makes one with a current time
		state.Tokens = rand.Text()
		state.Uploaded = last
	}
	if err := r.apply(append(entries, entry.SetBucket(&state))...); err != nil {
		return err
	}
	if err := r.install(); err != nil || r.To == nil {
		return err
	}
	frozen := r.m.Freeze()
	for f := range frozen.Manifest.Runs.Files {
		if f.Term == r.term { // from repair
			if err := r.upload(ctx, f); err != nil {
				return err
			}
		}
	}
	point := bucket.Point{Term: frozen.Term, Index: frozen.Index, Time: r.out.Time, Published: time.Now().UTC()}
	if err := point.Upload(ctx, r.To, &frozen.Manifest, frozen.State.Write); err != nil {
		return err
	}
	// The token is stored before the head has it. After a crash, the next run would otherwise refuse its own copy.
	if r.isCopy() {
		r.task.Tokens = append(r.task.Tokens, state.Tokens)
		if err := r.storeTask(); err != nil {
			return err
		}
	}
	head := bucket.Head{Cluster: r.Cluster, Token: state.Tokens, Points: []bucket.Point{point}, Version: r.targetHead.Version}
	stored, err := claim(ctx, r.To, head)
	if err != nil {
		if stored.Token != "" && stored.Version != r.targetHead.Version { // its writer would never delete parts of a later term
			for _, part := range slices.Concat(point.Manifest, point.State) {
				err = errors.Join(err, r.To.Delete(ctx, part.Name))
			}
		}
		return err
	}
	return markEvicted(r.FS, r.dir, r.To, frozen.Manifest.Runs)
}

// install makes the state the only checkpoint of an empty log.
func (r *restorer) install() error {
	if err := r.removeState(r.dir); err != nil {
		return err
	}
	return runGuarded(func(fail func(error)) error {
		return withStore(raftstore.Options{FS: r.FS, Dir: r.dir, OnFatal: fail}, func(s *raftstore.Store) error {
			return installState(s, r.m, singleVoter(r.out.NodeID))
		})
	})
}

// removeState removes the log, the checkpoints and pack.EvictedFile. Raft's state stays, since a store needs it beside even an empty log.
func (r *restorer) removeState(dir string) error {
	names, err := r.FS.List(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		info, err := r.FS.Stat(path.Join(dir, name))
		switch {
		case err != nil, name == pack.Dir:
		case info.IsDir:
			err = r.removeState(path.Join(dir, name))
		case dir != r.dir, name == pack.EvictedFile:
			err = r.FS.Remove(path.Join(dir, name))
		}
		if err != nil {
			return err
		}
	}
	return r.FS.SyncDir(dir)
}
