package offline

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"iter"
	"path"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/pkg/commitlog"
)

// Verdict is the result of Verify.
type Verdict struct {
	Entries, Records uint64
	Bytes            int64 // the total size of the payloads
	Packs            int   // how many packs and indexes the manifest names
	PackBytes        int64
	UncheckedBytes   int64 // of evicted packs, without UseBucket
	Lost             []Loss
	Findings         []commitlog.Finding
	Next             NextStart
	// RebuildRisk says why a cluster that is rebuilt from this node would lack records, or could not grow. Empty: no reason.
	RebuildRisk string

	start uint64 // the entry before the log's first
}

// Verify reads and checks every byte of the replicated data: each frame, the chain of segments, Raft's state, each pack, and
// each checkpoint and its copy. It replays the entries to check that the offset index and the checkpoints
// agree with them. progress, if not nil, receives the index of each entry and the last index. An error from
// progress ends Verify.
func (o *Node) Verify(progress func(index, last uint64) error) (*Verdict, error) {
	next, err := o.NextStart()
	if err != nil {
		return nil, err
	}
	a := &audit{o: o, replayed: o.Store.Log.Start.Index, last: next.Last, progress: progress}
	records, stop := iter.Pull(a.indexRecords)
	defer stop()
	a.pull = records
	a.advance()
	if o.Store.Log.Start.Index == 0 {
		a.m = machine.New()
	}
	a.compareCheckpoints()
	if err := o.Store.Log.Frames(0, a.checkFrame); err != nil {
		return nil, err
	}
	a.checkBeyondEnd()
	if a.indexErr != nil {
		return nil, a.indexErr
	}
	if err := a.checkPacks(); err != nil {
		return nil, err
	}
	o.checkIdentity(a)
	o.checkSmallFiles()
	a.v.start = o.Store.Log.Start.Index
	a.v.Findings = o.findings
	a.v.Next = next
	a.v.RebuildRisk = cmp.Or(a.v.RebuildRisk, a.rebuildRisk())
	if a.v.RebuildRisk == "" && a.v.Lost != nil {
		a.v.RebuildRisk = describeLosses(a.v.Lost)
	}
	return &a.v, nil
}

// DamagedEntry returns the first finding of v about entries that the log should have, and that only another node could
// repair. A torn write at the log's end does not count.
func (o *Node) DamagedEntry(v *Verdict) (_ commitlog.Finding, found bool) {
	for _, f := range v.Findings {
		isAboutEntry := f.Kind == commitlog.FindMissing || isAboutFrame(f) && f.Index > o.Store.Log.Start.Index
		if isAboutEntry && f.Index <= v.Next.Last {
			return f, true
		}
	}
	return commitlog.Finding{}, false
}

func isAboutFrame(f commitlog.Finding) bool {
	return f.Kind == commitlog.FindHeader || f.Kind == commitlog.FindPayload
}

// audit replays the entries, and compares the results with the offset index and the checkpoints.
type audit struct {
	o        *Node
	v        Verdict
	replayed uint64 // the entry replayed last
	term     uint64 // its term
	last     uint64
	progress func(index, last uint64) error

	m              *machine.Machine // nil if the state is unknown because entries are missing
	nextCheckpoint int              // index into Store.Checkpoints
	result         machine.Result

	pull      func() (commitlog.OffsetRecord, bool)
	rec       commitlog.OffsetRecord // the next record of the offset index
	hasRecord bool                   // rec is valid
	indexErr  error
}

// indexRecords yields the records of the offset index.
func (a *audit) indexRecords(yield func(commitlog.OffsetRecord) bool) {
	a.indexErr = a.o.Store.Log.OffsetRecords(func(r *commitlog.OffsetRecord) error {
		if !yield(*r) {
			return errStopWalk
		}
		return nil
	})
}

func (a *audit) advance() { a.rec, a.hasRecord = a.pull() }

func (a *audit) checkFrame(f *commitlog.Frame) error {
	if f.Index <= a.o.Store.Log.Start.Index {
		return nil
	}
	if a.progress != nil {
		if err := a.progress(f.Index, a.last); err != nil {
			return err
		}
	}
	a.v.Entries++
	a.v.Bytes += int64(len(f.Data))
	if f.Index != a.replayed+1 {
		// A replay across a gap would report intact checkpoints and offsets as wrong.
		a.m = nil
		a.replayed = f.Index - 1
		a.compareCheckpoints()
	}
	a.replayed, a.term = f.Index, f.Term
	if f.Damaged {
		a.m = nil
	} else {
		a.apply(f)
	}
	a.compareCheckpoints()
	return nil
}

// apply replays an entry, and compares its accepted batches with the offset index.
func (a *audit) apply(f *commitlog.Frame) {
	typ := raft.LogType(f.Type)
	if typ == raft.LogConfiguration {
		c, err := raftstore.DecodeConfiguration(f.Data)
		if err != nil {
			a.reportUndecodable(f, err)
			return
		}
		a.o.learnNodeID(c)
	}
	if a.m == nil || !raftstore.IsForMachine(typ) {
		return
	}
	a.result.Outcomes = a.result.Outcomes[:0]
	a.result.Accepted = a.result.Accepted[:0]
	_, err := a.m.Apply(f.Index, f.Term, typ == raft.LogConfiguration, f.Data, &a.result)
	for i := range a.result.Accepted {
		if b := &a.result.Accepted[i]; b.Len > 0 { // not a hole
			a.v.Records += uint64(b.Count)
		}
		a.compare(&a.result.Accepted[i], f)
	}
	if err != nil {
		a.reportUndecodable(f, err)
	}
}

func (a *audit) reportUndecodable(f *commitlog.Frame, err error) {
	a.m = nil
	a.o.addFinding(commitlog.Finding{Kind: FindEntry, Path: path.Join(a.o.dir, "log", f.Segment), Place: f.Place, Index: f.Index, What: err.Error()})
}

// compare checks a batch against the offset index. An index that ends early is not corruption, because the node
// publishes the rest again when it applies the entries.
func (a *audit) compare(b *commitlog.Applied, f *commitlog.Frame) {
	for a.hasRecord && a.rec.FirstOffset < b.FirstOffset {
		a.advance()
	}
	if !a.hasRecord || a.rec.FirstOffset > b.FirstOffset {
		return
	}
	if a.rec.Applied != *b || a.rec.Place != f.Place {
		what := fmt.Sprintf("the offset index puts position %d in entry %d at %d, but it is in entry %d at %d", b.FirstOffset, a.rec.Index, a.rec.Place, b.Index, f.Place)
		if a.rec.Link != b.Link {
			what = fmt.Sprintf("position %d is linked to its topic as %+v, but the entries make it %+v", b.FirstOffset, a.rec.Link, b.Link)
		}
		a.o.addFinding(commitlog.Finding{Kind: commitlog.FindOffsets, Path: path.Join(a.o.dir, "log", a.rec.File), Place: a.rec.FilePlace, Index: b.Index, What: what})
	}
	a.advance()
}

// compareCheckpoints compares the checkpoints at the current entry with the replayed state. If that state is
// unknown, the replay continues from one of them.
func (a *audit) compareCheckpoints() {
	all := a.o.Store.Checkpoints
	for ; a.nextCheckpoint < len(all) && all[a.nextCheckpoint].Index <= a.replayed; a.nextCheckpoint++ {
		c := &all[a.nextCheckpoint]
		if c.Damage != "" || c.Index != a.replayed {
			continue
		}
		var err error
		m := a.m
		if m == nil {
			m, err = a.o.machineAt(c)
		} else {
			err = a.compareState(c)
		}
		switch {
		case err != nil:
			a.reportCheckpoint(c, err.Error())
		case a.m == nil:
			a.m = m
		case c.Next != m.Next || c.LogBytes != m.Bytes:
			a.reportCheckpoint(c, fmt.Sprintf("it says that it covers %d records and %d bytes, but its state has %d and %d", c.Next, c.LogBytes, m.Next, m.Bytes))
		case a.term != 0 && c.Term != a.term:
			a.reportCheckpoint(c, fmt.Sprintf("it has term %d, but its entry has term %d", c.Term, a.term))
		}
	}
}

// compareState compares hashes, so it needs neither a second machine nor an encoded state in memory.
func (a *audit) compareState(c *raftstore.CheckpointInfo) error {
	stored := sha256.New()
	replayed := sha256.New()
	readErr := a.o.Store.ReadState(c, func(state io.Reader) error {
		_, err := io.Copy(stored, state)
		return err
	})
	writeErr := a.m.Snapshot().Write(replayed)
	if err := errors.Join(readErr, writeErr); err != nil {
		return err
	}
	if !bytes.Equal(stored.Sum(nil), replayed.Sum(nil)) {
		return errors.New("its state differs from the result of replaying the entries up to it")
	}
	return nil
}

func (a *audit) reportCheckpoint(c *raftstore.CheckpointInfo, what string) {
	a.o.report(raftstore.FindCheckpoint, path.Join(a.o.dir, "checkpoints", c.File), c.Index, what)
}

// checkBeyondEnd reports checkpoints and index records that lie beyond the last entry.
func (a *audit) checkBeyondEnd() {
	for _, c := range a.o.Store.Checkpoints[a.nextCheckpoint:] {
		if c.Damage == "" {
			a.reportCheckpoint(&c, fmt.Sprintf("the log ends at entry %d", a.replayed))
		}
	}
	for a.hasRecord && a.rec.Index <= a.replayed {
		if a.m != nil && a.rec.FirstOffset >= uint64(a.m.Next) {
			break
		}
		a.advance()
	}
	if a.hasRecord {
		a.o.addFinding(commitlog.Finding{Kind: commitlog.FindOffsets, Path: path.Join(a.o.dir, "log", a.rec.File), Place: a.rec.FilePlace, Index: a.rec.Index,
			What: fmt.Sprintf("it continues with position %d in entry %d, where the entries have none", a.rec.FirstOffset, a.rec.Index)})
	}
}

// checkPacks checks the runs of the newest state. A swap need not be committed: its files are verified before it is proposed (S2).
func (a *audit) checkPacks() (err error) {
	m := a.m
	if m == nil {
		m, _ = a.o.stateAt(a.replayed)
		if m == nil { // the findings say why
			return nil
		}
	}
	for f := range m.Manifest().Runs.Files {
		a.v.Packs++
		a.v.PackBytes += f.Size
	}
	r := a.o.recordsOf(m, m.Applied, a.progress)
	a.v.Lost, err = r.losses()
	a.v.Records += r.packedOnly
	for _, run := range r.runs {
		if a.o.bucket == nil {
			a.v.UncheckedBytes += run.evicted
		}
	}
	if needsBucket(err) {
		a.v.RebuildRisk = "the check of the packs has ended at a run with a missing or corrupt file: " + err.Error()
		err = nil
	}
	for i := 0; i < len(r.runs) && a.v.Lost == nil; i++ {
		a.v.RebuildRisk = cmp.Or(a.v.RebuildRisk, r.runs[i].risk)
	}
	if corrupt, ok := errors.AsType[*commitlog.CorruptError](err); ok { // despite the right hash
		a.o.addFinding(commitlog.Finding{Kind: FindPack, Path: corrupt.Path, Place: corrupt.Place, What: corrupt.Reason})
		a.v.RebuildRisk = err.Error()
		err = nil
	}
	return err
}

// rebuildRisk returns Verdict.RebuildRisk, once all entries are replayed.
func (a *audit) rebuildRisk() string {
	start := a.o.Store.Log.Start
	if a.m == nil || start.Index == 0 {
		return ""
	}
	isBase := func(c raftstore.CheckpointInfo) bool {
		return c.Damage == "" && c.Index >= start.Index && uint64(c.Next) <= uint64(a.m.LogFloor())
	}
	switch {
	case start.Offset > uint64(a.m.LogFloor()):
		return fmt.Sprintf("the log lacks the positions %d to %d, which its entries do not show as deleted (or the node was still catching up)", a.m.LogFloor(), start.Offset-1)
	case !slices.ContainsFunc(a.o.Store.Checkpoints, isBase):
		return "the checkpoint at the start of the log is lost, so no node could join (logd backup and inspect import still work)"
	}
	return ""
}

// checkIdentity compares the node's and the cluster's id with the log.
func (o *Node) checkIdentity(a *audit) {
	cluster := path.Join(o.dir, datadir.ClusterIDFile)
	knowsBoth := a.m != nil && a.m.Cluster != "" && o.Cluster != ""
	switch {
	case o.Cluster == "" && a.replayed > 0:
		o.report(FindCluster, cluster, 0, "missing or corrupt, but there is a log")
	case knowsBoth && a.m.Cluster != o.Cluster && o.Task == nil: // a rebuild changes the log before the file
		o.report(FindCluster, cluster, 0, fmt.Sprintf("it says %s, but the log is of cluster %s", o.Cluster, a.m.Cluster))
	}
	if o.suffix != "" && o.NodeID == "" && a.replayed > 0 {
		o.report(FindNode, path.Join(o.home, datadir.NodeIDFile), 0, fmt.Sprintf("no configuration in the log names a node %s", o.suffix))
	}
	if o.Task != nil {
		o.report(FindTask, path.Join(o.dir, datadir.TaskFile), 0, (&datadir.UnfinishedError{Dir: o.dir, Kind: o.Task.Kind}).Error())
	}
}

const withoutPeers = "; a single server needs logd recover -accept-damage"

// Consequence describes how a finding affects the next start.
func (v *Verdict) Consequence(f commitlog.Finding) string {
	switch f.Kind {
	case commitlog.FindEnd:
		return "it counts as absent: more of the newest segment is written again"
	case commitlog.FindOffsets:
		return "the offset index ends there, and the rest is made again from the entries"
	case raftstore.FindCheckpoint:
		return "its copy or an older one is used"
	case commitlog.FindStart:
		if v.Next.Refused == nil {
			return "the node restores the corrupt copy from the good one"
		}
		return "the node refuses to start: if other nodes have the records, move its data_dir aside and let it join anew"
	case raftstore.FindStable:
		return "the node takes no part in the cluster before its peers have told it their terms"
	case FindCluster, FindNode:
		return "the node writes it again from what its other files say, or refuses to start and says what to do"
	case FindAddresses:
		return "the node starts, and learns the addresses again"
	case FindFrontiers:
		return "the node starts, and learns from its peers what it had acknowledged"
	case FindPromise:
		return "a node that is in a cluster removes the file; any other refuses to start"
	case FindKeyring:
		return "the node uses the gossip keys of its configuration"
	case FindTask, FindDiverged:
		return "the node refuses to start"
	case FindPack:
		return "the node starts, and fetches the file from a peer"
	case FindKeyFile:
		return "no record is lost: the node fetches the file from a peer, or the leader builds it again"
	case FindClock:
		return "the node starts, and compares its clock with the time of its last entry"
	case FindScrub:
		return "the scrub starts again from the beginning"
	case commitlog.FindFile:
		if v.Next.Refused != nil {
			return "the node may refuse to start"
		}
		return "it is ignored"
	}
	switch {
	case v.Next.Refused == nil && isAboutFrame(f) && f.Index <= v.start:
		return "the log starts after that entry, so the node does not need it"
	case v.Next.Refused == nil && f.Index > v.Next.Last:
		return "it is cut as an interrupted write; if it was committed, the node gets it back from the others"
	case v.Next.Refused == nil:
		return "the node starts and does not serve it until a peer has repaired it" + withoutPeers
	}
	return "the node takes no part in the cluster before peers have repaired it" + withoutPeers
}
