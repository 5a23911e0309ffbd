package raftstore

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

// The files and directories in Options.Dir.
const (
	logDir        = "log"
	checkpointDir = "checkpoints"
	stableFile    = "raft-state"
)

// Options says where a store is and how it reports faults. Zero sizes stand for the defaults of
// commitlog.
type Options struct {
	FS             vfs.FS
	Dir            string
	SegmentBytes   int64
	ZeroAheadBytes int64
	CacheBytes     int64
	// CheckpointPieceBytes is how much of a checkpoint's state is held in memory, and synced at once; 0: SmallBytes.
	// A checkpoint with more state is large. Tests lower it.
	CheckpointPieceBytes int

	// AllowDamage makes Open succeed if corruption can be repaired; see Damage.
	AllowDamage bool
	// OnDamage is called when entries, a file of the offset index or the checkpoint at the log's start turn
	// out to be corrupt, during Open or later, on the goroutine that found the corruption. It must not block or call the
	// store.
	OnDamage func()
	// IsLeader returns whether Raft leads now; nil: never. If a full disk refuses a new
	// configuration, a leader continues as if it were in the log (hashicorp/raft v1.7.1,
	// appendConfigurationEntry). So the store ends the leader's goroutine before it gets the
	// error, and calls OnRefused, which has to start Raft again.
	IsLeader  func() bool
	OnRefused func()
	// OnTruncate is called on Raft's goroutine before a leader's entries replace the end of this node's log. Its argument is
	// the last entry that stays. OnTruncate may be nil.
	OnTruncate func(below EntryID)

	// OnFatal is called once, with the first fatal fault, on the goroutine that had it. It must
	// not call the store or wait for Raft.
	OnFatal func(error)

	Logger     hclog.Logger          // nil: quiet
	Registerer prometheus.Registerer // nil: no metrics
}

// CorruptError reports corruption to a file that no crash explains.
type CorruptError struct{ Path, Reason string }

func (e *CorruptError) Error() string { return e.Path + ": corrupt: " + e.Reason }

// ErrPrefix refuses a deletion at the beginning of the log. Only retention may do that, and Raft
// never does.
var ErrPrefix = errors.New("raft may only truncate the end of the log")

// Store implements raft.LogStore and raft.StableStore. Its Snapshots implement
// raft.SnapshotStore.
type Store struct {
	fs          vfs.FS
	log         *commitlog.Log
	stable      *stable
	checkpoints *checkpoints
	logger      hclog.Logger

	afterRead func() // lets a test pause a reader that has read an entry from disk; may be nil

	onCorruption  func()      // nil: corruption that Raft must not see is fatal
	isLeader      func() bool // nil: never
	onRefused     func()
	onCut         func(below EntryID)
	interrupted   atomic.Bool   // corruption has ended a goroutine of Raft
	starting      atomic.Bool   // see SetStarting
	neededToStart atomic.Uint64 // the corrupt entry that has ended a start of Raft, until the next start; 0: none

	onFatal func(error)
	dead    atomic.Bool // set by the first fatal fault, before onFatal is called

	// gate keeps the files open during calls: each call holds it shared, and Close holds it
	// exclusively. It guards closed.
	gate   sync.RWMutex
	closed bool

	cold      coldCache               // entries read from disk last
	outlines  coldCache               // large entries read from disk last, without their data
	noop      atomic.Pointer[EntryID] // the newest no-op that Raft has stored
	fullCount atomic.Uint64           // calls of Raft that failed because of a full disk
	fullIndex atomic.Uint64           // the newest entry that a full disk has refused
	truncated bool                    // nothing was stored since a truncation; only for Raft's main goroutine
}

// EntryID identifies an entry by its index and term.
type EntryID struct{ Index, Term uint64 }

var (
	_ raft.LogStore          = (*Store)(nil)
	_ raft.MonotonicLogStore = (*Store)(nil)
	_ raft.StableStore       = (*Store)(nil)
)

// Open opens the store in o.Dir, or makes one. It completes an Install that a crash interrupted.
// If files are corrupt, it fails with a CorruptError of this package or of commitlog.
func Open(o Options) (_ *Store, err error) {
	s := &Store{fs: o.FS, logger: o.Logger, onFatal: o.OnFatal, onCorruption: o.OnDamage,
		isLeader: o.IsLeader, onRefused: o.OnRefused, onCut: o.OnTruncate}
	if s.logger == nil {
		s.logger = hclog.NewNullLogger()
	}
	if s.onFatal == nil {
		s.onFatal = func(error) {}
	}
	dir := path.Join(o.Dir, checkpointDir)
	if err := o.FS.MkdirAll(dir); err != nil {
		return nil, fmt.Errorf("create %s: %w", dir, err)
	}
	if err := removeTemps(o.FS, o.Dir, dir); err != nil {
		return nil, err
	}
	// If the last process was killed, the newest names may not be durable yet. Make them durable
	// before the log is changed according to these files.
	for _, dir := range []string{dir, o.Dir} {
		if err := o.FS.SyncDir(dir); err != nil {
			return nil, fmt.Errorf("sync directory %s: %w", dir, err)
		}
	}
	s.stable, err = openStable(o.FS, o.Dir, o.AllowDamage)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.stable.close())
		}
	}()
	if _, err := o.FS.Stat(path.Join(o.Dir, logDir)); errors.Is(err, fs.ErrNotExist) && s.stable.hasValues() {
		// With a new, empty log, the node would vote as if it had never acknowledged an entry.
		return nil, &CorruptError{Path: path.Join(o.Dir, logDir), Reason: "missing, but this node has a term or a vote"}
	}
	s.checkpoints, err = openCheckpoints(o.FS, dir, cmp.Or(o.CheckpointPieceBytes, SmallBytes), s.logger)
	if err != nil {
		return nil, err
	}
	s.checkpoints.onLoss = o.OnDamage
	lo := commitlog.Options{
		FS: o.FS, Dir: path.Join(o.Dir, logDir),
		SegmentBytes: o.SegmentBytes, CacheBytes: o.CacheBytes, ZeroAheadBytes: o.ZeroAheadBytes,
		AllowDamage: o.AllowDamage, OnFatal: s.reportFatal, Logger: s.logger.Named("log"), Registerer: o.Registerer,
	}
	if o.OnDamage != nil {
		lo.OnDamage = func(commitlog.Damage) { o.OnDamage() }
		lo.OnOffsetDamage = func(commitlog.OffsetDamage) { o.OnDamage() }
	}
	newest := s.checkpoints.newest()
	if newest != nil {
		// A checkpoint covers only committed entries, so recovery must not cut one of them as a torn write.
		lo.VerifiedTo = newest.index
		lo.KnownCommit = newest.index
		if newest.reset {
			lo.Reset = newest.start()
		}
	}
	s.log, err = s.openLog(lo)
	if err != nil {
		return nil, fmt.Errorf("open log: %w", err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.log.Close())
		}
	}()
	if err := s.checkpoints.reconcile(s.log.Start(), s.log.Last(), o.AllowDamage); err != nil {
		return nil, err
	}
	return s, nil
}

// openLog opens the log. If the offset index is corrupt and does not reach the newest checkpoint,
// Raft will restore an older one, or none. The entries above that one will be replayed, so
// openLog opens the log again and verifies them, too.
func (s *Store) openLog(o commitlog.Options) (*commitlog.Log, error) {
	log, err := commitlog.Open(o)
	if err != nil || o.VerifiedTo == 0 {
		return log, err
	}
	restored := uint64(0)
	if h := s.checkpoints.newestCovered(record.Position(log.Visible())); h != nil {
		restored = h.index
	}
	if restored == o.VerifiedTo {
		return log, nil
	}
	s.logger.Warn("the offset index is corrupt; restoring an older checkpoint", "index", restored, "newest", o.VerifiedTo)
	if err := log.Close(); err != nil {
		return nil, err
	}
	o.VerifiedTo = restored
	o.Reset = nil
	return commitlog.Open(o)
}

// removeTemps removes the temporary files that an interrupted write or transfer has left in dirs.
func removeTemps(fsys vfs.FS, dirs ...string) error {
	for _, dir := range dirs {
		names, err := fsys.List(dir)
		if err != nil {
			return fmt.Errorf("list %s: %w", dir, err)
		}
		for _, n := range names {
			if strings.HasSuffix(n, vfs.TempSuffix) {
				if err := fsys.Remove(path.Join(dir, n)); err != nil {
					return fmt.Errorf("remove %s: %w", n, err)
				}
			}
		}
	}
	return nil
}

// Log returns the commit log, for readers and the state machine.
func (s *Store) Log() *commitlog.Log { return s.log }

// Noop returns the newest no-op that was stored since Open, or the zero EntryID. A leader begins its
// term with a no-op.
func (s *Store) Noop() EntryID {
	if m := s.noop.Load(); m != nil {
		return *m
	}
	return EntryID{}
}

// DiskFullCount returns how many calls failed because the disk was full.
func (s *Store) DiskFullCount() uint64 { return s.fullCount.Load() }

// IsStuck reports whether a full disk has refused the entry that the log needs next.
func (s *Store) IsStuck() bool { return s.fullIndex.Load() == s.log.Last()+1 }

// HasState returns whether this node was ever part of a cluster. A term of 1 without an entry or
// vote does not count: only a crash within raft.BootstrapCluster leaves that, since the first
// election has term 2.
func (s *Store) HasState() bool {
	return s.log.Last() > 0 || s.checkpoints.newest() != nil || s.stable.term() > 1 || s.stable.hasVoted()
}

// HasCheckpoint returns whether there is a state to restore.
func (s *Store) HasCheckpoint() bool {
	return s.checkpoints.newestCovered(record.Position(s.log.Visible())) != nil
}

// ForgetBootstrap removes the term that an interrupted bootstrap has left, so that the bootstrap
// can be repeated. It does nothing if the store has state.
func (s *Store) ForgetBootstrap() error {
	if s.HasState() || s.stable.term() == 0 {
		return nil
	}
	return s.stable.set(keyCurrentTerm, make([]byte, 8))
}

// reportFatal reports the first fatal fault. It ignores all later ones.
func (s *Store) reportFatal(err error) {
	if s.dead.CompareAndSwap(false, true) {
		var committed *commitlog.CommittedError
		if errors.As(err, &committed) {
			s.logger.Error("the leader's entries differ from entries that this node has committed", "err", err)
		} else {
			s.logger.Error("fatal storage fault", "err", err)
		}
		s.onFatal(err)
	}
}

// ReportFatal reports a fatal fault that was found outside the store, such as an operation that
// hangs. It does not block. Calls in progress do not return to Raft.
func (s *Store) ReportFatal(err error) {
	s.reportFatal(err)
	s.log.Fail(err)
}

// Fail reports a fatal fault and ends the calling goroutine, so it never returns. The caller must
// be a goroutine of Raft, or one whose owner notices its end.
func (s *Store) Fail(err error) {
	s.ReportFatal(err)
	runtime.Goexit()
}

// enter begins a call from Raft. After a fatal fault or Close, it ends the calling goroutine:
// Raft panics on some errors and repeats the call on others, so nothing may return to it.
func (s *Store) enter() {
	s.gate.RLock()
	if s.closed || s.dead.Load() {
		s.gate.RUnlock()
		runtime.Goexit()
	}
}

func (s *Store) leave() { s.gate.RUnlock() }

// Close closes the files. Later calls from Raft do not return.
func (s *Store) Close() error {
	s.gate.Lock()
	defer s.gate.Unlock()
	if s.closed {
		return nil
	}
	s.closed = true
	s.cold.clear()
	s.outlines.clear()
	return errors.Join(s.log.Close(), s.stable.close())
}
