package main

import (
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/pkg/commitlog"
)

// corrupt flips bits in the files that a workload left, in which everything is acknowledged. Each read must then return
// the right data or report the corruption, and nothing may be missing. Some disks also lose the record of the log's durable
// end, and may then lose the last write, as README says. Corrupt disks do not count as crash states.
func (e *enumeration) corrupt(s *session) *violation {
	w := newSession(e.cfg, s.mem.Kill(), e.rng)
	err := w.protect(func() error {
		if err := w.open(exactly("damage", s.current)); err != nil {
			return err
		}
		if err := w.appendTwice(); err != nil {
			return err
		}
		return w.close()
	})
	for i := 0; i < 120 && err == nil && !e.isDone(); i++ {
		fs := w.mem.Kill()
		d := newSession(e.cfg, fs, e.rng)
		var what string
		what, err = d.flip()
		if err != nil {
			break
		}
		mayLose := uint64(0)
		if i%2 == 1 {
			if err = fs.Remove("/data/log/durable-end"); err != nil {
				break
			}
			mayLose = 1
			what += ", and the durable end lost"
		}
		e.corrupted.Add(1)
		if err := d.protect(func() error { return d.checkCorrupted(w.current, mayLose) }); err != nil {
			return e.violation(byCorruption, s.history, what, err)
		}
	}
	if err != nil {
		return e.violation(byCorruption, s.history, "damage", err)
	}
	return nil
}

// flip flips one bit of a random file.
func (s *session) flip() (what string, err error) {
	var files []string
	for _, dir := range []string{"/data", "/data/log", "/data/checkpoints"} {
		names, err := s.mem.List(dir)
		if err != nil {
			continue // a log without a store has fewer directories
		}
		for _, n := range names {
			name := path.Join(dir, n)
			if info, err := s.mem.Stat(name); err == nil && info.Size > 0 && !strings.HasSuffix(n, ".free") {
				files = append(files, name)
			}
		}
	}
	name := files[s.rng.IntN(len(files))]
	info, err := s.mem.Stat(name)
	if err != nil {
		return "", err
	}
	offset := s.rng.Int64N(info.Size)
	return fmt.Sprintf("a bit flipped in %s at %d", name, offset), s.mem.Corrupt(name, offset, 1<<s.rng.IntN(8))
}

// checkCorrupted opens a corrupt disk and reads all of it. mayLose is how many entries
// may be missing at the end.
func (s *session) checkCorrupted(m *model, mayLose uint64) error {
	err := s.start(false)
	if isCorruptError(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("open: %w", err)
	}
	err = s.readCorrupted(m, mayLose)
	return errors.Join(err, s.close())
}

func (s *session) readCorrupted(m *model, mayLose uint64) error {
	if lost := m.last() - s.log.Last(); lost > 0 && lost <= mayLose {
		m = m.cut(s.log.Last() + 1)
	}
	if s.log.Start() != m.start || s.log.Last() != m.last() {
		return fmt.Errorf("the log is (%+v, %d], not (%+v, %d]", s.log.Start(), s.log.Last(), m.start, m.last())
	}
	for _, want := range m.entries {
		got, err := s.log.Entry(want.Index)
		if isCorruptError(err) {
			continue
		}
		if err != nil || !isSameEntry(&got, &want) {
			return fmt.Errorf("entry %d is served damaged (%s)", want.Index, fmt.Sprint(err))
		}
	}
	next := m.synced
	if s.store != nil {
		if _, err := s.verifyVotes(exactly("damage", m), m); err != nil {
			return err // a corrupt checkpoint does not excuse a wrong vote
		}
		if _, err := s.verifyStore(exactly("damage", m), m); err != nil && s.hasOnlyValidCheckpoints(m) {
			return nil
		} else if err != nil {
			return err
		}
		next = max(m.newest().next, m.start.Offset)
	}
	var gap *commitlog.OffsetGapError
	if err := s.log.Rewind(next); errors.As(err, &gap) {
		return nil // a node would replay the log from an earlier checkpoint
	} else if err != nil {
		return fmt.Errorf("rewind: %w", err)
	}
	m = m.rewound(next)
	if err := s.verifyOffsets(m); err != nil && !isCorruptError(err) {
		return err
	}
	for _, topic := range m.ids() {
		if err := s.verifyTopic(m, topic); err != nil && !isCorruptError(err) {
			return err
		}
	}
	return nil
}

// hasOnlyValidCheckpoints is called when the store differs from m. It reports whether every checkpoint that the store
// still lists is correct. In that case a missing or unreadable checkpoint explains the difference, and an older one is
// used.
func (s *session) hasOnlyValidCheckpoints(m *model) bool {
	metas, err := s.store.Snapshots().List()
	if err != nil {
		return false
	}
	for _, meta := range metas {
		if c, ok := findCheckpoint(meta, m); !ok || readCheckpoint(s.store.Snapshots(), meta, c) != nil {
			return false // the store lists a wrong checkpoint
		}
	}
	return true
}

func isCorruptError(err error) bool {
	return errors.As(err, new(*commitlog.CorruptError)) || errors.As(err, new(*raftstore.CorruptError))
}
