package replica

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/base/clock"
	"github.com/logd-io/logd/internal/replica/consensus/divergence"
	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/leader/batcher"
	"github.com/logd-io/logd/internal/replica/probe"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// fsm connects the state machine to Raft and to the log's offset index. Raft calls it from one goroutine at a time.
type fsm struct {
	log        *commitlog.Log
	topics     *catalog.Catalog
	cluster    string        // the uuid this node is bound to
	isCaughtUp func() bool   // reports whether the node has caught up, so that applied entries are its own cluster's; nil: never
	fail       func(error)   // does not return
	onApplied  func(dueWork) // called with mu held after every batch; it may yield, but must not block
	clock      *clock.Guard

	checkpointEntries, checkpointBytes uint64

	mu          sync.Mutex
	m           *machine.Machine // guarded by mu
	result      machine.Result   // the result of one ApplyBatch, reused; guarded by mu
	ckpt        progress         // at the newest checkpoint; guarded by mu
	pending     progress         // at the checkpoint being taken; guarded by mu
	pause       entry.Pause      // what the clock has; guarded by mu
	applied     atomic.Uint64
	isSaved     atomic.Bool                   // the restore point lacks nothing
	notes       divergence.Notes              // guarded by mu
	comparisons []divergence.Comparison       // the comparisons of one ApplyBatch, reused; guarded by mu
	onCompared  func([]divergence.Comparison) // called with f.comparisons unless that is empty; must not block
	probe       *probe.Probe                  // set only by tests
}

type progress struct {
	index, bytes uint64
	next         record.Position
	stateBytes   uint64
}

// dueWork lists the work that a batch of entries made necessary.
type dueWork struct {
	checkpoint     bool
	retain         bool
	packs          bool // the manifest has changed
	config         bool
	format         bool
	visibleChanges int // records, control entries and configurations; marks and refused batches do not count
}

// appliedControl is the response that Raft's ApplyFuture returns for a control entry.
type appliedControl struct {
	term    uint64
	verdict machine.Verdict
}

var _ raft.BatchingFSM = (*fsm)(nil)

// ApplyBatch implements raft.BatchingFSM; it gets commands and configurations.
// Configurations have to come through here, or Raft would take no snapshot
// after one.
func (f *fsm) ApplyBatch(logs []*raft.Log) []any {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.topics.Begin()
	responses := make([]any, len(logs))
	var d dueWork
	var update catalog.Update
	f.result.Accepted = f.result.Accepted[:0]
	if f.result.TouchedGroups == nil {
		f.result.TouchedGroups = make(map[string]struct{})
	}
	floor := f.m.LogFloor()
	head := f.m.Manifest().Head
	format := f.m.Format()
	for i, l := range logs {
		f.result.Outcomes = nil // not reused: the responses refer to the previous slice
		published := len(f.result.Accepted)
		config := l.Type == raft.LogConfiguration
		fresh, err := f.m.Apply(l.Index, l.Term, config, l.Data, &f.result)
		// An entry that was applied before would get second offsets (I3).
		if !fresh {
			continue
		}
		if config || entry.IsControl(l.Data) {
			d.visibleChanges++
		}
		for _, a := range f.result.Accepted[published:] {
			d.visibleChanges += int(a.Count)
		}
		var announced *entry.Announcement
		switch {
		case config:
			d.config = true
		case entry.IsControl(l.Data):
			c, _ := entry.DecodeControl(l.Data) // Machine.Apply has already reported a malformed entry
			announced = c.Announced
			update.Add(c)
			if err == nil && f.isCaughtUp != nil && f.isCaughtUp() {
				err = f.checkClusterID()
			}
			responses[i] = &appliedControl{term: l.Term, verdict: f.result.Change}
		default:
			responses[i] = &batcher.ApplyResult{Term: l.Term, Outcomes: f.result.Outcomes, Next: f.m.Next}
		}
		if err != nil {
			// To skip the entry would leave this node with another state than its peers (I1).
			f.fail(err)
		}
		if f.probe != nil && f.probe.Applied != nil {
			f.probe.Applied(l, f.m, f.result.Outcomes, f.result.Accepted[published:])
		}
		if announced != nil {
			f.comparisons = f.notes.OnAnnouncement(f.comparisons, divergence.Note{Index: l.Index, Digest: f.m.Fingerprint()}, announced)
		} else {
			f.notes.Applied()
		}
	}
	// This comes before any record is readable. The log could otherwise cut a record that a client has seen.
	f.log.SetCommitted(f.m.Applied)
	update.Accepted = f.result.Accepted
	update.IDs = append(update.IDs, f.result.TouchedTopics...)
	f.result.TouchedTopics = f.result.TouchedTopics[:0]
	f.showPause(f.m)
	// The catalog comes before the log. A reader would otherwise find records of which no topic knows.
	f.topics.Stage(f.m, update)
	if len(f.result.Accepted) > 0 {
		if err := f.log.Publish(f.result.Accepted); err != nil {
			f.topics.Wake() // its readers get ErrRestoring now, instead of waiting for the log
			f.fail(fmt.Errorf("publish offsets: %w", err))
		}
	}
	f.topics.Wake()
	f.topics.Consumers.ShowGroups(f.m, f.result.TouchedGroups)
	clear(f.result.TouchedGroups)
	f.topics.Consumers.Show(f.m, f.result.Touched)
	clear(f.result.Touched)
	d.format = f.m.Format() != format
	d.packs = f.m.Manifest().Head != head
	// This comes after the catalog has shown the new packs, or a read could find a record in neither store.
	if f.m.LogFloor() != floor {
		f.log.SetLowest(uint64(f.m.LogFloor()))
		d.retain = true
	}
	f.isSaved.Store(!f.m.HasChanged())
	// A linearizable read begins when it sees this index, so all effects must be visible by now.
	f.applied.Store(f.m.Applied)
	d.checkpoint = f.isCheckpointDueLocked()
	f.onApplied(d)
	if len(f.comparisons) > 0 && f.onCompared != nil {
		f.onCompared(f.comparisons)
	}
	f.comparisons = f.comparisons[:0]
	return responses
}

// announcement returns the state that a leader announces, and whether that is due.
func (f *fsm) announcement() (newest divergence.Note, due bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.notes.Newest(), f.notes.IsDue()
}

// requestAnnouncements makes two announcements due. The nodes record their fingerprints at the first, and compare them
// at the second.
func (f *fsm) requestAnnouncements() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.notes.Want()
}

// fingerprintAt returns the fingerprint noted at index, and the applied index.
func (f *fsm) fingerprintAt(index uint64) (digest uint64, known bool, applied uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	digest, known = f.notes.Find(index)
	return digest, known, f.m.Applied
}

// Apply implements raft.FSM.
func (f *fsm) Apply(l *raft.Log) any { return f.ApplyBatch([]*raft.Log{l})[0] }

// Snapshot implements raft.FSM. It copies no table, and Persist writes the state without the lock.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.pending = progress{index: f.m.Applied, bytes: f.m.Bytes, next: f.m.Next}
	return &fsmSnapshot{f: f, state: f.m.Snapshot(), next: f.m.Next, bytes: f.m.Bytes}, nil
}

// markCheckpointed notes that the checkpoint begun last is durable.
func (f *fsm) markCheckpointed() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.ckpt = f.pending
}

// showPause precedes the catalog's update, so that retention sees no restored record without its pause. mu is held.
func (f *fsm) showPause(m *machine.Machine) {
	if p := m.Summary().Pause; p != f.pause {
		f.pause = p
		f.clock.SetPause(time.Unix(0, p.From), time.Unix(0, p.To))
	}
}

// Restore implements raft.FSM. It rewinds the offset index to the restored state. The index grows again as Raft replays
// the entries after the checkpoint.
func (f *fsm) Restore(r io.ReadCloser) error {
	counted := &io.LimitedReader{R: r, N: raftstore.MaxStateBytes}
	m, err := machine.Read(counted)
	if err != nil {
		return fmt.Errorf("read checkpoint: %w", err)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.log.Rewind(uint64(m.Next)); err != nil {
		return fmt.Errorf("rewind to position %d: %w", m.Next, err)
	}
	f.log.SetCommitted(m.Applied)
	f.log.SetLowest(max(uint64(m.LogFloor()), f.log.Start().Offset))
	f.showPause(m)
	f.topics.Load(m)
	f.m = m
	f.notes = divergence.Notes{}
	f.isSaved.Store(!m.HasChanged())
	f.applied.Store(m.Applied)
	f.ckpt = progress{index: m.Applied, bytes: m.Bytes, next: m.Next, stateBytes: uint64(raftstore.MaxStateBytes - counted.N)}
	if f.probe != nil && f.probe.OnMachine != nil {
		f.probe.OnMachine(m, record.Position(f.log.Visible()))
	}
	return nil
}

// checkClusterID returns an error if the applied entries belong to another cluster. That is legitimate only while
// a rebuilt cluster replays the entries of its predecessor. The caller holds mu.
func (f *fsm) checkClusterID() error {
	if f.m.Cluster == "" || f.m.Cluster == f.cluster {
		return nil
	}
	return &identity.MismatchError{Bound: f.cluster, Got: f.m.Cluster}
}

// stats returns the machine's values for Stats.
func (f *fsm) stats() (producers int, hash uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.m.Producers(), f.m.Hash
}

// LockMachine implements batcher.State.
func (f *fsm) LockMachine() *machine.Machine {
	f.mu.Lock()
	return f.m
}

// UnlockMachine implements batcher.State.
func (f *fsm) UnlockMachine() { f.mu.Unlock() }

// Applied implements maintenance.State.
func (f *fsm) Applied() uint64 { return f.applied.Load() }

// LogFloor implements maintenance.State.
func (f *fsm) LogFloor() record.Position {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.m.LogFloor()
}

// fsmSnapshot is a state that Raft is about to write to a checkpoint.
type fsmSnapshot struct {
	f     *fsm
	state *machine.Snapshot
	next  record.Position
	bytes uint64
}

// Persist implements raft.FSMSnapshot. It syncs the offset index before it writes the checkpoint, since the entries
// that a checkpoint covers are not replayed into the index.
func (s *fsmSnapshot) Persist(sink raft.SnapshotSink) error {
	if err := s.f.log.SyncOffsets(); err != nil {
		return fmt.Errorf("sync offsets: %w", err)
	}
	err := s.state.Write(sink)
	// The state in memory is corrupt. A checkpoint would make that permanent, and pass it on to followers (M2).
	if errors.Is(err, machine.ErrCorrupt) {
		s.f.fail(errors.Join(fmt.Errorf("take a checkpoint: %w", err), sink.Cancel()))
	}
	if k, ok := sink.(*raftstore.Sink); ok {
		k.Cover(s.next, s.bytes)
		s.f.mu.Lock()
		s.f.pending.stateBytes = uint64(k.Size())
		s.f.mu.Unlock()
	}
	return err
}

// Release implements raft.FSMSnapshot.
func (s *fsmSnapshot) Release() {}

// IsCheckpointDue reports whether the state machine is far enough ahead.
func (f *fsm) IsCheckpointDue() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.isCheckpointDueLocked()
}

// IsRetainedBeyondCheckpoint reports whether records above the newest checkpoint are deleted or packed.
func (f *fsm) IsRetainedBeyondCheckpoint() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.m.LogFloor() > f.ckpt.next
}

// isCheckpointDueLocked is IsCheckpointDue with mu held. The log can start only at a checkpoint, so
// retention beyond the newest one makes another due.
//
// A large checkpoint also waits for the log to grow by four times its size, which bounds its share of the disk's writes.
// For retention, it waits only until it frees more space than it takes.
func (f *fsm) isCheckpointDueLocked() bool {
	entries, bytes := f.m.Applied-f.ckpt.index, f.m.Bytes-f.ckpt.bytes
	hasGrown := func(times uint64) bool {
		return f.ckpt.stateBytes <= raftstore.SmallBytes || raftstore.LogBytes(entries, bytes) > times*f.ckpt.stateBytes
	}
	isAhead := entries >= f.checkpointEntries || bytes >= f.checkpointBytes || f.m.LogFloor() > f.ckpt.next
	isDueForGrowth := isAhead && hasGrown(4)
	isDueForRetention := f.m.Lowest > f.ckpt.next && hasGrown(1)
	return isDueForGrowth || isDueForRetention
}
