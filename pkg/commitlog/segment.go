package commitlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sort"
	"strconv"
	"strings"
	"sync"

	"github.com/logd-io/logd/pkg/vfs"
)

// A segment is a file <first index>-<id>.seg (decimal, hexadecimal). It begins with a header,
// little endian, and frames follow without a gap.
//
//	 0        8         12     16      24         32         40    48      52     64
//	+--------+---------+------+-------+----------+----------+----+-------+-------+
//	| magic  | version | zero | first | previous | previous | id | crc   | zeros |
//	| 8 B    | u32     | u32  | index | index    | term     |u64 | u32   |       |
//	+--------+---------+------+-------+----------+----------+----+-------+-------+
//
// "crc" is the crc32c of bytes 0–48. "previous" refers to the entry before the segment's first. Ids increase, because
// the upper half of an id counts segments. The lower half is random, so that a frame of a long-deleted file does not
// verify in a file that reuses its disk blocks.
//
// The newest segment is preallocated, with zeros after its frames. Every other one ends with
// its last frame.
const (
	segmentMagic       = "LOGDSEG1"
	segmentVersion     = 1
	segmentHeaderBytes = 64
	segmentSuffix      = ".seg"
	freeSuffix         = ".free"
	// pointSpacing is how far apart the remembered byte offsets of a segment are. A lookup by index
	// scans no more than that.
	pointSpacing = 64 << 10
)

// segment is an open segment file.
type segment struct {
	name      string
	path      string
	id        uint64
	first     uint64 // index of its first frame
	prevIndex uint64
	handle    *handle

	// mu guards the fields below, which change during concurrent reads. It is never held across I/O, and
	// no lock is taken under it. A call that changes the segment holds Log.writing, too, and
	// reads without mu.
	mu       sync.Mutex
	prevTerm uint64  // term of the entry before first
	headless bool    // the header is corrupt: prevTerm is not known
	end      int64   // byte offset after the last frame; 0: not known yet
	size     int64   // the size of the file
	points   []point // ascending; known frames, about one every pointSpacing bytes
	hint     point   // the frame after the one read last
}

// point is a frame whose byte offset is known.
type point struct {
	index      uint64
	byteOffset int64
}

// segmentsUpTo returns how many of the sorted segments begin at or below the given entry index.
func segmentsUpTo(segments []*segment, index uint64) int {
	return sort.Search(len(segments), func(i int) bool { return segments[i].first > index })
}

func segmentName(first, id uint64) string {
	return fmt.Sprintf("%020d-%016x%s", first, id, segmentSuffix)
}

func freeName(id uint64) string { return fmt.Sprintf("%016x%s", id, freeSuffix) }

// parseSegmentName is the inverse of segmentName.
func parseSegmentName(name string) (first, id uint64, ok bool) {
	base, found := strings.CutSuffix(name, segmentSuffix)
	a, b, dash := strings.Cut(base, "-")
	if !found || !dash {
		return 0, 0, false
	}
	first, err1 := strconv.ParseUint(a, 10, 64)
	id, err2 := strconv.ParseUint(b, 16, 64)
	return first, id, err1 == nil && err2 == nil && segmentName(first, id) == name
}

func encodeSegmentHeader(first, prevIndex, prevTerm, id uint64) []byte {
	b := make([]byte, segmentHeaderBytes)
	le := binary.LittleEndian
	copy(b, segmentMagic)
	le.PutUint32(b[8:], segmentVersion)
	le.PutUint64(b[16:], first)
	le.PutUint64(b[24:], prevIndex)
	le.PutUint64(b[32:], prevTerm)
	le.PutUint64(b[40:], id)
	le.PutUint32(b[48:], crc(b[:48]))
	return b
}

// openSegment opens the segment called name for reading and writing, and checks its header. If
// the header is corrupt and headless is set, it returns the segment as a headless one.
func openSegment(fsys vfs.FS, dir, name string, first, id uint64, headless bool) (*segment, error) {
	p := dir + "/" + name
	f, err := fsys.OpenReadWrite(p)
	if err != nil {
		return nil, fmt.Errorf("open segment %s: %w", p, err)
	}
	s := &segment{name: name, path: p, id: id, first: first, handle: newHandle(f)}
	err = s.readHeader()
	if headless && isCorrupt(err) {
		s.headless = true
		s.prevIndex = first - 1
		s.prevTerm = 0
		return s, nil
	}
	if err != nil {
		return nil, errors.Join(err, s.handle.release())
	}
	return s, nil
}

// readHeader sets the segment's size and the fields from its header. A *CorruptError means that the header is
// corrupt.
func (s *segment) readHeader() error {
	size, err := s.handle.file.Size()
	if err != nil {
		return fmt.Errorf("size of segment %s: %w", s.path, err)
	}
	s.size = size
	corrupted := func(why string) error {
		return &CorruptError{Path: s.path, Index: s.first, Reason: "segment header: " + why}
	}
	var b [segmentHeaderBytes]byte
	if size < segmentHeaderBytes {
		return corrupted("file too short")
	}
	if err := readFull(s.handle.file, b[:], 0); err != nil {
		return fmt.Errorf("read segment %s: %w", s.path, err)
	}
	le := binary.LittleEndian
	switch {
	case crc(b[:48]) != le.Uint32(b[48:]):
		return corrupted("checksum mismatch")
	case string(b[:8]) != segmentMagic || le.Uint32(b[8:]) != segmentVersion:
		return corrupted("unknown format")
	case le.Uint64(b[16:]) != s.first || le.Uint64(b[40:]) != s.id:
		return corrupted("belongs to another file")
	}
	s.prevIndex = le.Uint64(b[24:])
	s.prevTerm = le.Uint64(b[32:])
	if s.prevIndex+1 != s.first {
		return corrupted("first index does not follow the previous one")
	}
	return nil
}

// termBefore returns the term of the entry before the first one. known is false if the
// header is corrupt.
func (s *segment) termBefore() (term uint64, known bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.prevTerm, !s.headless
}

// setTermBefore notes that the header was written, with term as the previous term.
func (s *segment) setTermBefore(term uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.prevTerm, s.headless = term, false
}

// extend records that the segment's frames reach up to end. points locates the newly added frames.
func (s *segment) extend(end int64, points []point) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range points {
		s.addPoint(p)
	}
	s.end = end
}

// addPoint remembers p if it is far enough after the last remembered byte offset; mu is held.
func (s *segment) addPoint(p point) {
	if n := len(s.points); n > 0 && p.byteOffset < s.points[n-1].byteOffset+pointSpacing {
		return
	}
	s.points = append(s.points, p)
}

// growTo notes that the frames reach at least up to byteOffset.
func (s *segment) growTo(byteOffset int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.size = max(s.size, byteOffset)
	if s.end != 0 {
		s.end = max(s.end, byteOffset)
	}
}

// forgetEnd marks the end of the frames as unknown, because more frames may follow a corrupt range.
func (s *segment) forgetEnd() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.end = 0
}

// setSize notes that the file was truncated to size, after its last frame.
func (s *segment) setSize(size int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.size = size
}

// cut forgets the frame of the entry at index, which begins at byteOffset, and all later frames. It records byteOffset as the
// end of the file.
func (s *segment) cut(index uint64, byteOffset int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := sort.Search(len(s.points), func(i int) bool { return s.points[i].index >= index })
	s.points = s.points[:n]
	s.hint = point{}
	s.end = byteOffset
	s.size = byteOffset
}

// nearest returns the nearest known frame at or before index, and the byte offset after the last
// frame (0: unknown).
func (s *segment) nearest(index uint64) (p point, end int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p = point{index: s.first, byteOffset: segmentHeaderBytes}
	n := sort.Search(len(s.points), func(i int) bool { return s.points[i].index > index })
	if n > 0 {
		p = s.points[n-1]
	}
	if s.hint.index > p.index && s.hint.index <= index {
		p = s.hint
	}
	return p, s.end
}

// remember notes frames that a scan found. It keeps only those after the last remembered
// one, so that s.points stays sorted. next is the frame that a sequential reader wants next.
func (s *segment) remember(found []point, next point) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.end != 0 && next.byteOffset > s.end {
		return // the segment was cut meanwhile
	}
	for _, p := range found {
		if n := len(s.points); n == 0 || p.index > s.points[n-1].index {
			s.addPoint(p)
		}
	}
	s.hint = next
}

// length returns the size of the file.
func (s *segment) length() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.size
}

// unused returns how many bytes are preallocated after the last frame.
func (s *segment) unused() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.end == 0 {
		return 0
	}
	return s.size - s.end
}

// frameEnd returns a byte offset that no frame reaches beyond.
func (s *segment) frameEnd() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.end != 0 {
		return s.end
	}
	return s.size
}
