package offline

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/pkg/vfs"
)

// taskSalvage is the kind of a rebuild that replaces the log. While it is unfinished, the original is in KeptDir.
const taskSalvage = "salvage"

// ReportFile, in KeptDir, lists what a salvage has lost.
const ReportFile = "lost.txt"

// replacedDirs are the directories that a salvage empties.
var replacedDirs = []string{"log", "checkpoints"}

// IsSalvaging reports whether RebuildFrom was interrupted.
func (o *Node) IsSalvaging() bool { return o.Task != nil && o.Task.Kind == taskSalvage }

// KeptDir returns the directory in which RebuildFrom keeps the original files. Open accepts it as a data directory.
func (o *Node) KeptDir(t *datadir.Task) string {
	return path.Join(o.home, fmt.Sprintf("corrupt-%.8s-%d", t.Former, t.Term))
}

// storeDir returns the directory with the node's original log and checkpoints.
func (o *Node) storeDir() string {
	if o.IsSalvaging() {
		return path.Join(o.KeptDir(o.Task), datadir.Subdir)
	}
	return o.dir
}

// PlanRebuildFrom is PlanRebuild for RebuildFrom.
func (o *Node) PlanRebuildFrom(s *Salvage, cluster string) (*datadir.Task, error) {
	t := o.Task
	if !o.IsSalvaging() {
		if err := cmp.Or(o.checkRebuild(cluster), o.checkVote()); err != nil {
			return nil, err
		}
		if err := o.recallNodeID(); err != nil {
			return nil, err
		}
		m := s.records.m
		t = o.newRebuild(taskSalvage, cluster, m.Applied, m.Term())
	}
	_, err := o.planHandoverOf(s.records.m, nil, t, s.state.HasLostChanges)
	return t, err
}

// checkVote refuses a node whose store would not open even with a new log.
func (o *Node) checkVote() error {
	for _, f := range o.findings {
		if f.Kind == raftstore.FindStable {
			return fmt.Errorf("%s is corrupt too (%s): use logd inspect export -accept-damage, and logd inspect import", f.Path, f.What)
		}
	}
	return nil
}

// recallNodeID sets NodeID even if the only configuration was in a lost entry.
func (o *Node) recallNodeID() error {
	if err := o.findNodeID(); err != nil {
		return err
	}
	addrs, _ := datadir.ReadAddrs(o.fs, path.Join(o.home, datadir.AddrsFile)) // the vote may do instead
	for _, id := range []string{o.NodeID, o.Store.Vote, addrs.ID} {
		if identity.CheckNode(id) == nil && identity.SuffixOf(id) == o.suffix {
			o.NodeID = id
			return nil
		}
	}
	return fmt.Errorf("%s: no file names this node: use logd inspect export -accept-damage, and logd inspect import", o.home)
}

// RebuildFrom is like Rebuild, but packs the salvaged records, and replaces the log by an empty one. It first copies the original
// files to KeptDir, with the given text as ReportFile. It uses s up.
func (o *Node) RebuildFrom(s *Salvage, t *datadir.Task, report string) error {
	m := s.records.m
	h, err := o.planHandoverOf(m, nil, t, s.state.HasLostChanges)
	if err != nil {
		return err
	}
	// A second run must not copy again: the log may already be replaced, and would overwrite the only original (V4).
	if !o.IsSalvaging() {
		if err := o.keepOriginals(s, o.KeptDir(t)); err != nil {
			return fmt.Errorf("keep the original files: %w", err)
		}
	}
	if err := vfs.WriteFileAtomic(o.fs, path.Join(o.KeptDir(t), ReportFile), []byte(report)); err != nil {
		return err
	}
	if err := s.repack(t.Term); err != nil {
		return err
	}
	entries := [][]byte{entry.ReplaceCluster(cmp.Or(m.Cluster, t.Former), t.Cluster)}
	if h != nil {
		h.runs = m.Manifest().Runs
		entries = append(entries, entry.SetBucket(&h.state))
	}
	if err := (&restorer{m: m, term: t.Term}).apply(append(entries, jumpEntries(m, entry.Jump{To: o.JumpTo})...)...); err != nil {
		return err
	}
	// The task makes Open read the copy. Without it, a crash in replaceLog would leave a node that starts without its
	// records (V4).
	if err := t.Begin(o.fs, o.dir); err != nil {
		return err
	}
	if err := o.replaceLog(func(store *raftstore.Store) error { return installState(store, m, singleVoter(t.NodeID)) }); err != nil {
		return err
	}
	return o.endRebuild(t, h)
}

// repack writes packs for the log and the corrupt runs, and puts them into the state.
func (s *Salvage) repack(term uint64) error {
	s.records.progress = func(_, _ uint64) error { return nil } // it has measured the planning
	p := repacker{records: s.records, last: manifest.Number{Term: term}}
	if _, err := p.prepare(func([]Loss) error { return nil }); err != nil { // it has applied its entries
		return err
	}
	var runs manifest.Runs
	for _, run := range p.runs {
		if !run.isCorrupt() && !run.needsRepack {
			runs = append(runs, run.readable...)
			continue
		}
		swap, err := p.replace(run)
		if err != nil {
			return fmt.Errorf("pack the positions [%d, %d): %w", run.From, run.To, err)
		}
		runs = append(runs, swap.Output...)
	}
	s.state.SetRuns(runs, p.nextNumber())
	return p.disk.Sync()
}

// replaceLog removes the log and the checkpoints, and passes the empty store to the callback.
func (o *Node) replaceLog(fill func(*raftstore.Store) error) error {
	for _, dir := range replacedDirs {
		if err := (&restorer{Restore: Restore{FS: o.fs}}).removeState(path.Join(o.dir, dir)); err != nil {
			return err
		}
	}
	return runGuarded(func(fail func(error)) error {
		return withStore(raftstore.Options{FS: o.fs, Dir: o.dir, OnFatal: fail}, fill)
	})
}

// keepOriginals copies the files that the salvage or the new cluster will remove.
func (o *Node) keepOriginals(s *Salvage, kept string) error {
	names, err := o.originals(s)
	if err != nil {
		return err
	}
	kept = path.Join(kept, datadir.Subdir)
	if err := o.checkSpace(names, kept); err != nil {
		return err
	}
	for _, name := range names {
		if err := copyFile(o.fs, path.Join(o.dir, name), path.Join(kept, name)); err != nil {
			return err
		}
	}
	return nil
}

// originals returns the files to keep, relative to the replica's directory.
func (o *Node) originals(s *Salvage) ([]string, error) {
	names := []string{"raft-state", datadir.ClusterIDFile}
	for _, dir := range replacedDirs {
		files, err := o.fs.List(path.Join(o.dir, dir))
		if err != nil {
			return nil, err
		}
		for _, name := range files {
			if path.Ext(name) != ".free" { // a preallocated segment has only zeros
				names = append(names, path.Join(dir, name))
			}
		}
	}
	var staying manifest.Runs
	for _, run := range s.records.runs {
		if !run.isCorrupt() && !run.needsRepack {
			staying = append(staying, run.readable...)
		}
	}
	for _, f := range o.UnusedFiles(staying) {
		name := path.Join(pack.Dir, pack.Name(f))
		if _, err := o.fs.Stat(path.Join(o.dir, name)); !errors.Is(err, fs.ErrNotExist) { // otherwise it is evicted
			names = append(names, name)
		}
	}
	return names, nil
}

// checkSpace asks for the size of the files twice: for their copies, and for the new packs.
func (o *Node) checkSpace(names []string, kept string) error {
	var needed int64
	for _, name := range names {
		info, err := o.fs.Stat(path.Join(o.dir, name))
		if err != nil {
			return err
		}
		copied, _ := o.fs.Stat(path.Join(kept, name)) // only an interrupted run has left one
		needed += 2*info.Size - copied.Size
	}
	free, err := o.fs.Free(o.dir)
	if err == nil && free < uint64(max(needed, 0)) {
		err = fmt.Errorf("%s has %s free, but needs %s: copy it to a larger disk, and run the command there", o.home, syntax.Size(free), syntax.Size(uint64(needed)))
	}
	return err
}

// copyFile makes a durable copy, in place of any earlier one.
func copyFile(fsys vfs.FS, from, to string) error {
	in, err := fsys.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	size, err := in.Size()
	if err != nil {
		return err
	}
	if err := fsys.MkdirAll(path.Dir(to)); err != nil {
		return err
	}
	if err := fsys.Remove(to); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	out, err := fsys.Create(to)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.NewOffsetWriter(out, 0), io.NewSectionReader(in, 0, size))
	return errors.Join(err, out.Sync(), out.Close(), fsys.SyncDir(path.Dir(to)))
}
