// Package offline works on the data of a stopped node. Callers can inspect it, verify it, export its records,
// import an export or restore a bucket into a new node, rebuild a cluster that has lost its majority, and salvage a corrupt log.
//
// It is a tool outside the replica's four layers. It runs without Raft, and never imports the leader layer. It reads all formats.
//
// Open locks the directory, so that no node starts in it, and reads everything through an overlay:
// only Rebuild, RebuildFrom, Unbind, Import and Restore write.
package offline

import (
	"errors"
	"fmt"
	"io"
	"math"
	"path"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
	"github.com/logd-io/logd/pkg/vfs/overlay"
)

// Kinds of findings, in addition to those for the files of the stores.
const (
	FindCluster   commitlog.FindingKind = "cluster id"
	FindNode      commitlog.FindingKind = "node id"
	FindEntry     commitlog.FindingKind = "entry"
	FindTask      commitlog.FindingKind = "unfinished task"
	FindScrub     commitlog.FindingKind = "scrub note"
	FindClock     commitlog.FindingKind = "clock"
	FindAddresses commitlog.FindingKind = "addresses"
	FindFrontiers commitlog.FindingKind = "acknowledged entries"
	FindDiverged  commitlog.FindingKind = "diverged"
	FindPromise   commitlog.FindingKind = "promise"
	FindKeyring   commitlog.FindingKind = "gossip keys"
	FindPack      commitlog.FindingKind = "pack"
	FindKeyFile   commitlog.FindingKind = "key file"
)

// errStopWalk ends a walk over entries.
var errStopWalk = errors.New("enough")

// RunningError reports that a node has its directory open.
type RunningError struct{ Dir string }

func (e *RunningError) Error() string {
	return e.Dir + " is in use by a running node: stop it first"
}

// Node is the directory of a node that is stopped. Everything is read
// through an overlay, so nothing in it changes. Until Close, no node
// starts there.
type Node struct {
	NodeID  string             // empty if no id in a stored Raft configuration ends in this directory's suffix
	Cluster string             // uuid, "" for none
	Task    *datadir.Task      // an unfinished rebuild or import; nil: none
	Scrub   *datadir.ScrubNote // progress of the search for corruption; nil if unknown
	Store   *raftstore.Inspection
	Packs   *pack.Store
	// Diverged is the reason why the node may not start on this data again; nil: there is none.
	Diverged error
	// EvictedTo is the URL of the bucket on which the node relies for some packs, or "".
	EvictedTo string
	// JumpTo is for Rebuild and RebuildFrom: the record.JumpTarget at which the topics continue; 0: where this node's records end.
	JumpTo record.Offset

	fs        vfs.FS
	home      string // the node's data directory
	dir       string // the replica's, within it
	suffix    string // the suffix of the node id
	locks     []io.Closer
	findings  []commitlog.Finding
	packFiles []manifest.File // those on the disk

	bucket         *listedBucket // nil without UseBucket
	abandonsBucket bool
}

// Open opens the node in the data directory home for inspection. dir is the replica's directory within home.
// The error is a *RunningError if the node is running, and fs.ErrNotExist if there is no node. Corruption is not
// an error: Findings returns it.
func Open(fsys vfs.FS, home, dir string) (_ *Node, err error) {
	o := &Node{fs: fsys, home: home, dir: path.Join(home, dir)}
	if _, err := fsys.Stat(o.dir); err != nil {
		return nil, fmt.Errorf("not a node's data directory: %w", err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, o.Close())
		}
	}()
	view := overlay.New(fsys)
	o.locks, err = lockAll(view, home, o.dir)
	if errors.Is(err, vfs.ErrLocked) {
		return nil, &RunningError{Dir: home}
	}
	if err != nil {
		return nil, err
	}
	o.Task, err = datadir.ReadTask(view, o.dir)
	if err != nil {
		o.report(FindTask, path.Join(o.dir, datadir.TaskFile), 0, err.Error())
	}
	if err := o.readIDs(view); err != nil {
		return nil, err
	}
	o.Scrub, err = datadir.ReadScrubNote(view, o.dir)
	if err != nil {
		o.report(FindScrub, path.Join(o.dir, datadir.ScrubFile), 0, err.Error())
	}
	if _, err := datadir.ReadClock(view, o.dir); err != nil {
		o.report(FindClock, path.Join(o.dir, datadir.ClockFile), 0, err.Error())
	}
	o.Diverged = datadir.CheckDiverged(view, o.dir)
	o.Store, err = raftstore.Inspect(view, o.storeDir(), o.addFinding)
	if err != nil {
		return nil, err
	}
	if err := o.trustBucket(); err != nil {
		return nil, err
	}
	for i := range o.Store.Checkpoints {
		o.learnNodeID(o.Store.Checkpoints[i].Config)
	}
	return o, nil
}

// Close releases the directory.
func (o *Node) Close() (err error) {
	if o.Packs != nil {
		o.Packs.CloseBucket()
	}
	if o.Store != nil {
		err = o.Store.Close()
	}
	err = errors.Join(err, unlock(o.locks))
	o.locks = nil
	return err
}

// lockAll locks a node's data directory and the replica's directory within it, as a node does. The caller
// must release the returned locks, even after an error.
func lockAll(fsys vfs.FS, home, dir string) (locks []io.Closer, err error) {
	l, err := fsys.Lock(path.Join(home, "lock"))
	if err == nil {
		locks = append(locks, l)
		l, err = datadir.Lock(fsys, dir)
	}
	if err != nil {
		return locks, fmt.Errorf("lock %s: %w", home, err)
	}
	return append(locks, l), nil
}

func unlock(locks []io.Closer) (err error) {
	for _, l := range slices.Backward(locks) {
		err = errors.Join(err, l.Close())
	}
	return err
}

// Findings returns the corruption that Open and Verify have found so far.
func (o *Node) Findings() []commitlog.Finding { return o.findings }

// addFinding records a finding, unless it is already recorded.
func (o *Node) addFinding(f commitlog.Finding) {
	if !slices.Contains(o.findings, f) {
		o.findings = append(o.findings, f)
	}
}

// restoreFindings drops the findings of a pass over entries that the caller has not asked for.
func (o *Node) restoreFindings(before []commitlog.Finding) { o.findings = before }

func (o *Node) report(kind commitlog.FindingKind, path string, index uint64, what string) {
	o.addFinding(commitlog.Finding{Kind: kind, Path: path, Index: index, What: what})
}

// readIDs reads the ids of the node and of its cluster, and corrects them as a start would. A rebuild or an export
// would otherwise pass a corrupt id on.
func (o *Node) readIDs(view vfs.FS) error {
	known, _ := ReadIdentity(o.fs, o.dir) // the inspection reports a log that cannot be read
	var suffixes []string
	for _, id := range known.Servers {
		suffixes = append(suffixes, identity.SuffixOf(id))
	}
	for _, s := range []struct {
		kind    commitlog.FindingKind
		path    string
		value   *string
		trusted []string
		check   func(string) error
	}{
		{FindCluster, path.Join(o.dir, datadir.ClusterIDFile), &o.Cluster, []string{known.Cluster}, identity.CheckCluster},
		{FindNode, path.Join(o.home, datadir.NodeIDFile), &o.suffix, suffixes, func(s string) error { return identity.CheckNode("n." + s) }},
	} {
		line, ok, err := datadir.ReadLine(view, s.path)
		var unreadable *datadir.UnreadableError
		switch {
		case errors.As(err, &unreadable):
			o.report(s.kind, s.path, 0, unreadable.Reason)
		case err != nil:
			return err
		case !ok:
		case s.check(line) != nil:
			o.report(s.kind, s.path, 0, fmt.Sprintf("%.80q is not valid content for this file", line))
		default:
			*s.value = identity.Correct(line, s.trusted...)
			if *s.value != line {
				o.report(s.kind, s.path, 0, fmt.Sprintf("it says %s, but the log says %s", line, *s.value))
			}
		}
	}
	return nil
}

// learnNodeID sets NodeID if the configuration contains this node.
func (o *Node) learnNodeID(c raft.Configuration) {
	for _, s := range c.Servers {
		if o.suffix != "" && strings.HasSuffix(string(s.ID), "."+o.suffix) {
			o.NodeID = string(s.ID)
		}
	}
}

// NextStart describes what the node would find and do if it started now.
type NextStart struct {
	Refused  error // why the node would not start, or nil; if set, only Commit is known
	First    uint64
	Last     uint64
	LastTerm uint64
	Commit   uint64          // highest entry this node knows to be committed
	Lowest   record.Position // Lowest and Next go as far as the offset index does
	Next     record.Position
	Changes  []string // files that would be written or removed
}

// NextStart opens the stores in memory over the files, as a start would.
func (o *Node) NextStart() (NextStart, error) {
	var n NextStart
	view := overlay.New(o.fs)
	err := o.open(view, func(s *raftstore.Store) error {
		log := s.Log()
		st := log.Stats()
		n = NextStart{
			First: st.First, Last: st.Last, LastTerm: log.Start().Term, Commit: st.Committed,
			Lowest: record.Position(st.Lowest), Next: record.Position(st.Next),
		}
		if st.Last >= st.First {
			e, err := log.Entry(st.Last)
			if err != nil {
				return err
			}
			n.LastTerm = e.Term
		}
		return nil
	})
	if err != nil {
		n = NextStart{Refused: err, Last: math.MaxUint64}
	} else {
		n.Changes = view.Changed()
	}
	// An entry in the offset index was applied, so it is committed.
	err = o.Store.Log.OffsetRecords(func(r *commitlog.OffsetRecord) error {
		if r.Index <= n.Last {
			n.Commit = max(n.Commit, r.Index)
		}
		return nil
	})
	if err == nil {
		err = o.findNodeID()
	}
	if n.Refused != nil {
		n.Last = 0
	}
	return n, err
}

// findNodeID looks for the node's id in the configurations after the newest checkpoint.
func (o *Node) findNodeID() error {
	if o.NodeID != "" || o.suffix == "" {
		return nil
	}
	from := uint64(0)
	if c := o.Store.AtOrBefore(math.MaxUint64); c != nil {
		from = c.Index + 1
	}
	return o.Store.Log.Frames(from, func(f *commitlog.Frame) error {
		if raft.LogType(f.Type) == raft.LogConfiguration && !f.Damaged {
			c, _ := raftstore.DecodeConfiguration(f.Data) // a configuration that does not decode names no node
			o.learnNodeID(c)
		}
		return nil
	})
}

// open opens the stores over a view of the files and passes them to the callback. A fatal fault of the stores ends the
// goroutine on which it occurs, and open returns the fault as an error.
func (o *Node) open(view vfs.FS, use func(*raftstore.Store) error) error {
	return runGuarded(func(fail func(error)) error {
		return withStore(raftstore.Options{FS: view, Dir: o.storeDir(), OnFatal: fail}, use)
	})
}

// withStore opens a store, passes it to the callback, and closes it, even if the goroutine ends inside the callback.
func withStore(options raftstore.Options, use func(*raftstore.Store) error) (err error) {
	s, err := raftstore.Open(options)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	return use(s)
}

// runGuarded runs f on its own goroutine and waits for it. A store may end that goroutine after it has reported a fatal
// fault to the fail callback; runGuarded then returns the fault.
func runGuarded(f func(fail func(error)) error) error {
	var fault error // written by f's goroutine before it ends
	result := make(chan error, 1)
	go func() {
		defer close(result)
		result <- f(func(err error) { fault = err })
	}()
	if err, ok := <-result; ok {
		return err
	}
	return fmt.Errorf("fatal: %w", fault)
}
