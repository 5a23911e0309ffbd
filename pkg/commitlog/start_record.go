package commitlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"

	"github.com/logd-io/logd/pkg/vfs"
)

// The start record says where the log begins. The files "start" and "start.copy" both hold it. The log uses the copy
// if "start" is corrupt or missing. Each file is replaced atomically, "start" first. Both are 64 bytes, little endian:
//
//	 0        8       16     24       32      40      48    52      64
//	+--------+-------+------+--------+-------+-------+-----+-------+
//	| magic  | index | term | offset | floor | zeros | crc | zeros |
//	+--------+-------+------+--------+-------+-------+-----+-------+
//
// Segments with an id below floor, and offset files that were made under another
// floor, belong to a log that Reset emptied.
const (
	startMagic = "LOGDSTA1"
	startFile  = "start"
	startCopy  = "start.copy"

	smallFileBytes = 64 // size of start, start.copy and durable-end
)

type startRecord struct {
	Start
	floor uint64
}

// startFiles reads and writes the start record and its copy.
type startFiles struct{ disk *disk }

// startState is the state of one of the two files.
type startState int

const (
	startAbsent startState = iota
	startCorrupted
	startGood
)

// read returns the start record and makes sure that both files hold it. The zero
// record means that the log begins with entry 1.
func (f startFiles) read() (startRecord, error) {
	r, state, err := f.readFile(startFile)
	if err != nil {
		return r, err
	}
	fromCopy, copyState, err := f.readFile(startCopy)
	switch {
	case err != nil:
		return r, err
	case state != startGood && copyState == startGood:
		f.disk.logger.Warn("start record restored from its copy", "index", fromCopy.Index)
		return fromCopy, f.ignoreFull(f.write(fromCopy))
	case state == startCorrupted || copyState == startCorrupted && state == startAbsent:
		// Without the record, the files that a Reset has invalidated would count again.
		return r, &CorruptError{Path: f.disk.path(startFile), Reason: "start record"}
	case state == startGood && (copyState != startGood || fromCopy != r):
		// A crash between the two writes leaves an older copy, which could later bring back dropped data.
		return r, f.writeCopy(r)
	}
	return r, nil
}

func (f startFiles) readFile(name string) (r startRecord, state startState, err error) {
	b, err := vfs.ReadFile(f.disk.fs, f.disk.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return r, startAbsent, nil
	}
	if err != nil {
		return r, startCorrupted, fmt.Errorf("read %s: %w", f.disk.path(name), err)
	}
	v, ok := decodeSmall(b, startMagic)
	if !ok {
		return r, startCorrupted, nil
	}
	return startRecord{Start{v[0], v[1], v[2]}, v[3]}, startGood, nil
}

// write makes r durable in both files. A *NoSpaceError leaves the old record.
func (f startFiles) write(r startRecord) error {
	if err := f.writeFile(startFile, r); err != nil {
		return err
	}
	return f.writeCopy(r)
}

// writeCopy durably writes r to "start.copy", after r has become durable in "start". If the disk is full, it
// removes the copy, because an older record would bring back data that r has dropped. Open and the scrub
// write the copy again when there is space.
func (f startFiles) writeCopy(r startRecord) error {
	err := f.writeFile(startCopy, r)
	var full *NoSpaceError
	if !errors.As(err, &full) {
		return err
	}
	switch err := f.disk.fs.Remove(f.disk.path(startCopy)); {
	case err == nil:
		if err := f.disk.syncDir(); err != nil {
			return err
		}
	case !errors.Is(err, fs.ErrNotExist):
		return f.disk.fail("remove", f.disk.path(startCopy), err)
	}
	return f.ignoreFull(full)
}

func (f startFiles) writeFile(name string, r startRecord) error {
	var b [smallFileBytes]byte
	encodeSmall(b[:], startMagic, [5]uint64{r.Index, r.Term, r.Offset, r.floor})
	if err := vfs.WriteFileAtomic(f.disk.fs, f.disk.path(name), b[:]); err != nil {
		return f.disk.failUnlessFull("write", f.disk.path(name), err)
	}
	return nil
}

// ignoreFull returns err unless it reports a full disk. One copy of the start record is enough to continue.
func (f startFiles) ignoreFull(err error) error {
	var full *NoSpaceError
	if !errors.As(err, &full) {
		return err
	}
	f.disk.logger.Warn("the start record has no second copy: the disk is full", "err", full.Err)
	return nil
}

// encodeSmall encodes the record of a small file into the first smallFileBytes of b.
func encodeSmall(b []byte, magic string, f [5]uint64) {
	clear(b[:smallFileBytes])
	copy(b, magic)
	for i, v := range f {
		binary.LittleEndian.PutUint64(b[8+8*i:], v)
	}
	binary.LittleEndian.PutUint32(b[48:], crc(b[:48]))
}

// decodeSmall is the inverse of encodeSmall. ok is false if b does not verify.
func decodeSmall(b []byte, magic string) (f [5]uint64, ok bool) {
	if len(b) < smallFileBytes || string(b[:8]) != magic || crc(b[:48]) != binary.LittleEndian.Uint32(b[48:]) {
		return f, false
	}
	for i := range f {
		f[i] = binary.LittleEndian.Uint64(b[8+8*i:])
	}
	return f, true
}
