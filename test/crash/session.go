package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime/debug"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/pkg/commitlog"
)

// config is what all sessions of one workload share.
type config struct {
	store        bool             // use a raftstore, not only a log
	segmentBytes int64            // small, so that few entries cross segments
	zeroBytes    int64            // the limit on the zeros that are written ahead of the log's end
	favouredCall int              // selects the kind of call that is made more often than the others
	topicsFrom   uint64           // the first entry whose batches have topics; 0: none
	newHook      func() faultHook // nil: the disk performs every operation as asked
}

// session is a log or a store on one filesystem, open or not, and its expected state.
type session struct {
	cfg   *config
	mem   *memfs.FS
	disk  *disk
	rng   *rand.Rand
	log   *commitlog.Log
	store *raftstore.Store // nil for a log alone
	fatal error            // the fatal error that the store reported
	// crashedInRepair means that the crash came during a repair. A kill leaves the repaired data only in the page
	// cache. A power loss then brings the corruption back, and Open finds it again.
	crashedInRepair bool

	current     *model
	knownCommit uint64 // commit index that the open log was given
	term        uint64
	variant     byte
	history     history
}

func newSession(cfg *config, mem *memfs.FS, rng *rand.Rand) *session {
	return &session{cfg: cfg, mem: mem, rng: rng, disk: newDisk(mem)}
}

// expect records which states a crash may leave from now on.
func (s *session) expect(e expectation) {
	e.corrupted = e.corrupted || s.crashedInRepair
	s.history = append(s.history, step{s.mem.Ops(), e})
}

// open opens the log, checks it against e, and continues from the state that it found.
func (s *session) open(e expectation) (err error) {
	e.corrupted = e.corrupted || s.crashedInRepair
	s.expect(e)
	if err := s.start(e.corrupted); err != nil {
		return fmt.Errorf("open: %w", err)
	}
	if e.corrupted {
		m := e.longer()
		if e.emptied && s.log.Start() == e.before.start {
			m = e.before
		}
		if err := s.repairEntries(m); err != nil {
			return fmt.Errorf("repair: %w", err)
		}
	}
	m, err := s.verify(e)
	if err != nil {
		return fmt.Errorf("opened: %w", err)
	}
	s.current, s.knownCommit = m, 0
	s.term = max(s.term, m.term(m.last()))
	s.expect(exactly(e.what+", opened", m))
	return nil
}

// start opens the log. It accepts a corrupt log only if corrupted is true.
func (s *session) start(corrupted bool) (err error) {
	if s.cfg.newHook != nil {
		s.disk.hook = s.cfg.newHook() // the hook's state does not survive a simulated restart
	}
	fsys := s.disk
	if s.cfg.store {
		s.fatal = nil
		s.store, err = raftstore.Open(raftstore.Options{
			FS: fsys, Dir: "/data", SegmentBytes: s.cfg.segmentBytes, ZeroAheadBytes: s.cfg.zeroBytes, CacheBytes: 600,
			OnFatal: func(err error) { s.fatal = err }, AllowDamage: corrupted, CheckpointPieceBytes: pieceBytes,
		})
		if err != nil {
			return err
		}
		s.log = s.store.Log()
		return nil
	}
	s.log, err = commitlog.Open(commitlog.Options{
		FS: fsys, Dir: "/data/log", SegmentBytes: s.cfg.segmentBytes, ZeroAheadBytes: s.cfg.zeroBytes, CacheBytes: 600, OffsetBatches: 4,
		AllowDamage: corrupted,
	})
	return err
}

func (s *session) close() error {
	if s.store != nil {
		return s.store.Close()
	}
	return s.log.Close()
}

// verify checks the open log against e, and rewinds the offset index as a starting node would. It returns the log's
// model.
func (s *session) verify(e expectation) (*model, error) {
	m, err := e.match(s.log.Start(), s.log.Last())
	if err != nil {
		return nil, err
	}
	for i := m.start.Index + 1; i <= m.last(); i++ {
		got, err := s.log.Entry(i)
		if err != nil {
			return nil, fmt.Errorf("entry %d: %w", i, err)
		}
		if want, _ := m.entry(i); !isSameEntry(&want, &got) {
			return nil, fmt.Errorf("entry %d is %s, not %s", i, describe(&got), describe(&want))
		}
	}
	for _, i := range []uint64{m.start.Index, m.last() + 1} {
		if _, err := s.log.Entry(i); err != commitlog.ErrNotFound { //nolint:errorlint // Entry promises to return this error unwrapped
			return nil, fmt.Errorf("entry %d outside the log: %s", i, fmt.Sprint(err))
		}
	}
	next := m.synced
	if s.store != nil {
		m, err = s.verifyStore(e, m)
		if err != nil {
			return nil, err
		}
		next = max(m.newest().next, m.start.Offset)
	}
	if v := s.log.Visible(); v < next || v > m.maxNext {
		return nil, fmt.Errorf("the next offset is %d: %d was durable and %d ever published", v, next, m.maxNext)
	}
	if err := s.log.Rewind(next); err != nil {
		return nil, fmt.Errorf("rewind to offset %d: %w", next, err)
	}
	m = m.rewound(next)
	return m, s.verifyIndex(m)
}

// verifyOffsets reads and checks every record batch.
func (s *session) verifyOffsets(m *model) error {
	if v, low := s.log.Visible(), s.log.Lowest(); v != m.next || low != m.start.Offset {
		return fmt.Errorf("offsets are [%d, %d), not [%d, %d)", low, v, m.start.Offset, m.next)
	}
	for i := 0; i < len(m.batches); {
		if m.batches[i].Index <= m.start.Index {
			i++
			continue
		}
		got, err := s.log.Read(m.batches[i].FirstOffset, 1<<20)
		if err != nil {
			return fmt.Errorf("read offset %d: %w", m.batches[i].FirstOffset, err)
		}
		for _, g := range got {
			if i == len(m.batches) {
				return fmt.Errorf("offset %d is readable but was never published", g.FirstOffset)
			}
			b := m.batches[i]
			if !m.isBatch(g, b) {
				return fmt.Errorf("offset %d holds other records than were published", b.FirstOffset)
			}
			i++
		}
	}
	return nil
}

// verifyVotes checks the term and the vote against e, and returns a copy of m with the stored values.
func (s *session) verifyVotes(e expectation, m *model) (*model, error) {
	m = m.clone()
	m.keys = map[string]string{}
	for k := range e.after.keys {
		v, err := s.store.Get([]byte(k))
		got := string(v)
		if err != nil {
			got = ""
		}
		if got != e.before.keys[k] && got != e.after.keys[k] {
			return nil, fmt.Errorf("%s is %q, not %q or %q", k, got, e.before.keys[k], e.after.keys[k])
		}
		if err == nil {
			m.keys[k] = got
		}
	}
	return m, nil
}

// verifyStore checks votes and checkpoints against e.
func (s *session) verifyStore(e expectation, m *model) (*model, error) {
	m, err := s.verifyVotes(e, m)
	if err != nil {
		return nil, err
	}
	view := s.store.Snapshots()
	metas, err := view.List()
	if err != nil {
		return nil, fmt.Errorf("list checkpoints: %w", err)
	}
	newest := checkpoint{}
	for i, meta := range metas {
		c, ok := findCheckpoint(meta, e.after, e.before)
		if !ok {
			return nil, fmt.Errorf("checkpoint %s was never made", meta.ID)
		}
		if err := readCheckpoint(view, meta, c); err != nil {
			return nil, err
		}
		if i == 0 {
			newest = c
		}
	}
	if newest != e.before.newest() && newest != e.after.newest() {
		return nil, fmt.Errorf("the newest checkpoint is at entry %d, not %d or %d", newest.index, e.before.newest().index, e.after.newest().index)
	}
	switch {
	case e.emptied && newest != m.newest():
		return nil, fmt.Errorf("the newest checkpoint is at entry %d, but the log starts at %d", newest.index, m.start.Index)
	case newest == e.after.newest():
		m.checkpoints = e.after.checkpoints
	default:
		m.checkpoints = e.before.checkpoints
	}
	view.EndStartup()
	metas, err = view.List()
	if err != nil {
		return nil, fmt.Errorf("list checkpoints: %w", err)
	}
	if start := m.start.Index; start > 0 && (len(metas) != 1 || metas[0].Index != start) {
		return nil, fmt.Errorf("the checkpoint at the start, entry %d, is not there", start)
	}
	return m, nil
}

func findCheckpoint(meta *raft.SnapshotMeta, ms ...*model) (checkpoint, bool) {
	for _, m := range ms {
		for _, c := range m.checkpoints {
			if c.index == meta.Index && c.term == meta.Term {
				return c, true
			}
		}
	}
	return checkpoint{}, false
}

func readCheckpoint(view *raftstore.Snapshots, meta *raft.SnapshotMeta, c checkpoint) error {
	_, r, err := view.Open(meta.ID)
	if err != nil {
		return fmt.Errorf("open checkpoint %s: %w", meta.ID, err)
	}
	state, err := io.ReadAll(r)
	if err = errors.Join(err, r.Close()); err != nil {
		return fmt.Errorf("read checkpoint %s: %w", meta.ID, err)
	}
	if string(state) != c.state {
		return fmt.Errorf("checkpoint %s holds another state", meta.ID)
	}
	return nil
}

func isSameEntry(a, b *commitlog.Entry) bool {
	return a.Index == b.Index && a.Term == b.Term && a.Type == b.Type && a.AppendedAt == b.AppendedAt && bytes.Equal(a.Data, b.Data)
}

func describe(e *commitlog.Entry) string {
	return fmt.Sprintf("{index %d, term %d, type %d, %d bytes, variant %d}", e.Index, e.Term, e.Type, len(e.Data), e.Data[8])
}

// fatalExitError is the error for a call that did not return, because the store met a fatal fault and ended the
// goroutine.
type fatalExitError struct{ cause error }

func (e *fatalExitError) Error() string {
	return fmt.Sprintf("the store ended the goroutine: %v", e.cause)
}
func (e *fatalExitError) Unwrap() error { return e.cause }

// protect runs f on its own goroutine, because a store ends a goroutine that meets a fatal fault.
func (s *session) protect(f func() error) error {
	result := make(chan error, 1) // sent to once
	go func() {
		var err error = &fatalExitError{}
		defer func() {
			if r := recover(); r != nil {
				err = fmt.Errorf("panic: %v\n%s", r, debug.Stack())
			}
			var e *fatalExitError
			if errors.As(err, &e) {
				e.cause = s.fatal
			}
			result <- err
		}()
		err = f()
	}()
	return <-result
}
