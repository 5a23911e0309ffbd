package commitlog

import (
	"errors"
	"fmt"

	"github.com/logd-io/logd/pkg/vfs"
)

// OffsetRecords reads every byte of the offset index, and passes the records to the callback in offset order. The
// index ends at the first record that does not verify. A wrong pointer to an earlier batch is a finding, too, but does
// not end the index. OffsetRecords stops if the callback returns an error.
func (n *Inspection) OffsetRecords(each func(*OffsetRecord) error) error {
	v := view{start: n.Start.Offset} // describes the records read so far
	defer func() {
		v.release()
		releaseFiles(v.sealed)
	}()
	for i := range n.Offsets {
		o := &n.Offsets[i]
		b, err := vfs.ReadFile(n.fs, n.path(o.File))
		if err != nil {
			return fmt.Errorf("read %s: %w", n.path(o.File), err)
		}
		h, ok := decodeOffsetHeader(b)
		switch {
		case !ok || !isAllZeros(b[offsetHeaderBytes:h.format.bytes()]):
			n.report(FindOffsets, o.File, 0, 0, "header does not verify")
			return nil
		case h.first != o.First:
			n.report(FindOffsets, o.File, 8, 0, "belongs to another file")
			return nil
		case h.floor != n.Floor:
			return nil // the file belongs to a log that was emptied
		case i > 0 && o.First != v.next, i == 0 && o.First > n.Start.Offset:
			n.report(FindOffsets, o.File, 0, 0, fmt.Sprintf("begins with offset %d where %d must come next", o.First, max(v.next, n.Start.Offset)))
			return nil
		}
		f := &offsetFile{name: o.File, path: n.path(o.File), first: o.First, format: h.format}
		if intact, err := n.fileRecords(&v, f, b, each); err != nil || !intact {
			return err
		}
		// Pointers in later files lead here.
		file, err := n.fs.Open(f.path)
		if err != nil {
			return fmt.Errorf("open %s: %w", f.path, err)
		}
		f.handle = newHandle(file)
		f.count = len(v.recent)
		f.next = v.next
		v.sealed = append(v.sealed, f)
		v.recent = v.recent[:0]
	}
	return nil
}

// fileRecords is OffsetRecords for the file f, whose bytes are b. It adds the records to v. intact is false if corruption
// ends the index within the file.
func (n *Inspection) fileRecords(v *view, f *offsetFile, b []byte, each func(*OffsetRecord) error) (intact bool, err error) {
	v.next = f.first
	if len(v.sealed) > 0 {
		f.newest = v.sealed[len(v.sealed)-1].newest
	}
	size := f.format.bytes()
	for slot := 0; f.byteOffset(slot) < int64(len(b)); slot++ {
		at := f.byteOffset(slot)
		var r batch
		switch rest := b[at:]; {
		case len(rest) < size || !f.format.decode(rest, slot, &r) || !isAllZeros(rest[f.format.checksummedBytes()+4:size]):
			n.report(FindOffsets, f.name, at, 0, fmt.Sprintf("record of offset %d does not verify", v.next))
			return false, nil
		case r.FirstOffset != v.next || r.newest < max(f.newest, r.Timestamp) && !r.isFiller():
			n.report(FindOffsets, f.name, at, r.Index, fmt.Sprintf("record of offset %d where %d must come next", r.FirstOffset, v.next))
			return false, nil
		}
		v.recent = append(v.recent, r)
		v.next = r.next()
		f.newest = r.newest
		if r.isFiller() {
			continue
		}
		var corrupt *CorruptError
		if err := v.verifyLinks(&r); errors.As(err, &corrupt) {
			n.report(FindOffsets, f.name, at, r.Index, corrupt.Reason)
		} else if err != nil {
			return false, err
		}
		if err := each(&OffsetRecord{Applied: r.Applied, Newest: r.newest, Place: r.byteOffset, File: f.name, FilePlace: at}); err != nil {
			return false, err
		}
	}
	return true, nil
}
