package commitlog

import (
	"errors"
	"math/rand/v2"
	"slices"
	"sync/atomic"

	"github.com/logd-io/logd/pkg/vfs"
)

// spare is a preallocated segment file <id>.free. It gets its header and its name
// when the log needs it.
type spare struct {
	id   uint64
	size int64
	file vfs.File
}

// spares preallocates segments and gives ids to them. The log's writing lock guards it, except for ready and
// bytes.
type spares struct {
	disk *disk

	list        []spare
	lastCounter uint32 // upper half of the newest segment id
	wasRefused  bool   // the last allocation met a full disk

	ready atomic.Bool  // the next segment is preallocated
	bytes atomic.Int64 // preallocated
}

// nextID returns an id above every id that this log has used.
func (s *spares) nextID() uint64 {
	s.lastCounter++
	return floorOf(s.lastCounter) | uint64(rand.Uint32())
}

// nextFloor returns an id above every id that this log has used, and at or below
// every later one.
func (s *spares) nextFloor() uint64 {
	s.lastCounter++
	return floorOf(s.lastCounter)
}

// floorOf returns the lowest id with the counter c.
func floorOf(c uint32) uint64 { return uint64(c) << 32 }

// noteID notes an id that a file has or had.
func (s *spares) noteID(id uint64) {
	if c := uint32(id >> 32); id != 0 {
		s.lastCounter = max(s.lastCounter, c)
	}
}

// allocate makes s.list[nth] at least size bytes long. If nth is len(s.list), it first creates that spare. It returns
// a *NoSpaceError if the disk is full.
func (s *spares) allocate(nth int, size int64) error {
	if nth == len(s.list) {
		id := s.nextID()
		p := s.disk.path(freeName(id))
		f, err := s.disk.fs.Create(p)
		if err != nil {
			return s.disk.failUnlessFull("create", p, err)
		}
		s.list = append(s.list, spare{id: id, file: f})
	}
	sp := &s.list[nth]
	if sp.size >= size {
		return nil
	}
	err := sp.file.Allocate(size)
	s.wasRefused = vfs.IsFull(err)
	if err != nil {
		if s.wasRefused {
			_ = sp.file.Truncate(sp.size) // ext4 keeps a partial allocation, which would use up the disk's last free blocks
		}
		return s.disk.failUnlessFull("allocate", s.disk.path(freeName(sp.id)), err)
	}
	s.bytes.Add(size - sp.size)
	sp.size = size
	return nil
}

// hasNext reports whether the next segment is preallocated.
func (s *spares) hasNext() bool { return len(s.list) > 0 && s.list[0].size > 0 }

// take removes the first spare from the list, after it has become a segment.
func (s *spares) take() {
	s.bytes.Add(-s.list[0].size)
	s.list = slices.Delete(s.list, 0, 1)
}

// discard removes the spares. Their ids stay used. The removal is durable after
// the next sync of the directory.
func (s *spares) discard() error {
	for len(s.list) > 0 {
		sp := s.list[0]
		s.list = s.list[1:] // after an error, spares.close closes the files still listed
		if err := sp.file.Close(); err != nil {
			return s.disk.fail("close", s.disk.path(freeName(sp.id)), err)
		}
		if err := s.disk.remove(freeName(sp.id)); err != nil {
			return err
		}
	}
	s.list = nil
	s.bytes.Store(0)
	s.ready.Store(false)
	return nil
}

// close closes the files of the spares.
func (s *spares) close() (err error) {
	for _, sp := range s.list {
		err = errors.Join(err, sp.file.Close())
	}
	return err
}
