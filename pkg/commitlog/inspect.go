package commitlog

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/logd-io/logd/pkg/vfs"
)

// Inspection reads the files of a log that is not open, as they are. It opens no file for
// writing (L14). It reports corruption and does not say what Open would do about it.
type Inspection struct {
	Start Start
	Floor uint64      // segments with a lower id belong to a log that was emptied
	End   *DurableEnd // nil: absent or corrupt, which Open treats alike

	Segments []SegmentInfo // by first entry
	Offsets  []OffsetFileInfo

	fs        vfs.FS
	dir       string
	onFinding func(Finding)
	segments  []*segment // the open files of Segments; nil for those of an emptied log
}

// DurableEnd is the newest entry known to be synced.
type DurableEnd struct {
	Index, Term uint64
	Segment     uint64 // id
	Place       int64  // after the entry's frame
	Cut         bool   // the segment's bytes after Place are invalid
}

// SegmentState says what Open does with a segment.
type SegmentState string

// The states of SegmentInfo.State.
const (
	SegmentSealed SegmentState = "sealed"
	SegmentActive SegmentState = "active" // the newest: it may get more entries
	SegmentBelow  SegmentState = "below start"
	SegmentOld    SegmentState = "emptied" // the segment belongs to a log that was emptied
)

// SegmentInfo describes a segment. Last is 0 if it is not known without reading the frames.
type SegmentInfo struct {
	File        string
	ID          uint64
	First, Last uint64
	Bytes       int64
	State       SegmentState
}

// OffsetFileInfo describes a file of the offset index.
type OffsetFileInfo struct {
	File  string
	First uint64
	Bytes int64
}

// FindingKind names the corrupt part.
type FindingKind string

// The kinds of findings.
const (
	FindStart   FindingKind = "start record"
	FindEnd     FindingKind = "durable end"
	FindSegment FindingKind = "segment"
	FindHeader  FindingKind = "frame header"
	FindPayload FindingKind = "payload"
	FindMissing FindingKind = "missing entries"
	FindOffsets FindingKind = "offset index"
	FindFile    FindingKind = "unknown file"
)

// Finding describes one corrupt part of the log.
type Finding struct {
	Kind  FindingKind
	Path  string
	Place int64  // the byte offset in the file
	Index uint64 // the entry that is, or should be, there; 0: none, or unknown
	What  string
}

// Frame is an entry and its byte offset. Data is valid only during the callback of Frames. If Damaged is set, only
// the header verifies.
type Frame struct {
	Entry
	Segment    string
	Place      int64
	Ordinal    uint16 // frames before it in the same write
	Commit     uint64 // highest commit index that the log knew when it wrote the frame
	PayloadCRC uint32
	Damaged    bool
}

// OffsetRecord is a record of the offset index.
type OffsetRecord struct {
	Applied
	Newest    int64 // highest timestamp of this and all earlier batches
	Place     int64 // the byte at which the entry's frame begins in its segment
	File      string
	FilePlace int64
}

// Inspect reads the start record, the durable end and the segment headers in dir. It passes each finding to
// the callback. An error means that the disk cannot be read. The caller closes the Inspection.
func Inspect(fsys vfs.FS, dir string, onFinding func(Finding)) (_ *Inspection, err error) {
	n := &Inspection{fs: fsys, dir: dir, onFinding: onFinding}
	defer func() {
		if err != nil {
			err = errors.Join(err, n.Close())
		}
	}()
	if err := n.readSmallFiles(); err != nil {
		return nil, err
	}
	names, err := fsys.List(dir)
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", dir, err)
	}
	for _, name := range names {
		info, err := fsys.Stat(dir + "/" + name)
		if err != nil {
			return nil, fmt.Errorf("stat %s/%s: %w", dir, name, err)
		}
		switch {
		case strings.HasSuffix(name, segmentSuffix):
			first, id, ok := parseSegmentName(name)
			if !ok {
				n.report(FindFile, name, 0, 0, "not a segment's name")
				continue
			}
			n.Segments = append(n.Segments, SegmentInfo{File: name, ID: id, First: first, Bytes: info.Size})
		case strings.HasSuffix(name, offsetSuffix):
			first, ok := parseOffsetFileName(name)
			if !ok {
				n.report(FindFile, name, 0, 0, "not an offset file's name")
				continue
			}
			n.Offsets = append(n.Offsets, OffsetFileInfo{File: name, First: first, Bytes: info.Size})
		}
	}
	return n, n.openSegments()
}

func (n *Inspection) path(name string) string { return n.dir + "/" + name }

func (n *Inspection) report(kind FindingKind, name string, byteOffset int64, index uint64, what string) {
	n.onFinding(Finding{Kind: kind, Path: n.path(name), Place: byteOffset, Index: index, What: what})
}

// readSmallFiles reads the start record, its copy, and the durable end.
func (n *Inspection) readSmallFiles() error {
	start, _, err := n.readSmallFile(startFile, startMagic, FindStart)
	if err != nil {
		return err
	}
	startOfCopy, _, err := n.readSmallFile(startCopy, startMagic, FindStart)
	if err != nil {
		return err
	}
	switch {
	case start == nil:
		start = startOfCopy
	case startOfCopy != nil && *startOfCopy != *start:
		n.report(FindStart, startCopy, 0, 0, "not the same as "+startFile)
	}
	if start != nil {
		n.Start = Start{start[0], start[1], start[2]}
		n.Floor = start[3]
	}
	end, zero, err := n.readSmallFile(durableFile, durableMagic, FindEnd)
	if err == nil && end != nil && !zero {
		n.End = &DurableEnd{end[0], end[1], end[2], int64(end[3]), end[4] == 1}
	}
	return err
}

// readSmallFile reads the start record, its copy, or the durable end. f is nil if the file is absent or does not
// verify. zero is true if the file was created and never written to.
func (n *Inspection) readSmallFile(name, magic string, kind FindingKind) (f *[5]uint64, zero bool, err error) {
	b, err := vfs.ReadFile(n.fs, n.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, fmt.Errorf("read %s: %w", n.path(name), err)
	}
	fields, ok := decodeSmall(b, magic)
	switch {
	case kind == FindEnd && isAllZeros(b):
		return nil, true, nil
	case !ok:
		n.report(kind, name, 0, 0, "does not verify")
		return nil, false, nil
	case len(b) != smallFileBytes || !isAllZeros(b[52:]):
		n.report(kind, name, 52, 0, "bytes that must be zero are not zero")
	}
	return &fields, false, nil
}

// openSegments opens the segments that Open would open, checks their headers, and sets
// their states.
func (n *Inspection) openSegments() error {
	slices.SortFunc(n.Segments, func(a, b SegmentInfo) int { return cmp.Or(cmp.Compare(a.First, b.First), cmp.Compare(a.ID, b.ID)) })
	n.segments = make([]*segment, len(n.Segments))
	var live []int
	for i := range n.Segments {
		s := &n.Segments[i]
		if s.ID < n.Floor {
			s.State = SegmentOld
			continue
		}
		file, err := n.fs.Open(n.path(s.File))
		if err != nil {
			return fmt.Errorf("open segment %s: %w", n.path(s.File), err)
		}
		seg := &segment{name: s.File, path: n.path(s.File), id: s.ID, first: s.First, handle: newHandle(file)}
		n.segments[i] = seg
		if err := n.readHeader(seg); err != nil {
			return err
		}
		live = append(live, i)
	}
	for k, i := range live {
		s := &n.Segments[i]
		s.State = SegmentActive
		if k+1 < len(live) {
			next := n.segments[live[k+1]]
			s.State = SegmentSealed
			s.Last = next.prevIndex
			if n.segments[i].isBelow(n.Start.Index, next) {
				s.State = SegmentBelow
			}
		}
	}
	return nil
}

// readHeader checks a segment's header. If that is corrupt, the file's name suffices to
// read the frames.
func (n *Inspection) readHeader(s *segment) error {
	err := s.readHeader()
	var corrupt *CorruptError
	switch {
	case errors.As(err, &corrupt):
		n.report(FindSegment, s.name, 0, s.first, corrupt.Reason)
		s.prevIndex = s.first - 1
		s.prevTerm = 0
		return nil
	case err != nil:
		return err
	}
	var b [segmentHeaderBytes]byte
	if err := readFull(s.handle.file, b[:], 0); err != nil {
		return fmt.Errorf("read segment %s: %w", s.path, err)
	}
	if !isAllZeros(b[52:]) {
		n.report(FindSegment, s.name, 52, s.first, "bytes that must be zero are not zero")
	}
	return nil
}

// Close closes the files.
func (n *Inspection) Close() (err error) {
	for i, s := range n.segments {
		if s != nil {
			err = errors.Join(err, s.handle.release())
			n.segments[i] = nil
		}
	}
	return err
}
