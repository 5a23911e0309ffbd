package commitlog

import (
	"fmt"

	"github.com/logd-io/logd/pkg/vfs"
)

// OffsetRecords reads every byte of the offset index. It calls each for every record that
// verifies, in offset order, up to the first record that does not: the index ends there. It
// ends with an error of each.
func (n *Inspection) OffsetRecords(each func(*OffsetRecord) error) error {
	next, begun := uint64(0), false // next offset of the index, once a file was read
	newest := int64(0)
	for i := range n.Offsets {
		o := &n.Offsets[i]
		b, err := vfs.ReadFile(n.fs, n.path(o.File))
		if err != nil {
			return fmt.Errorf("read %s: %w", n.path(o.File), err)
		}
		h, ok := decodeOffsetHeader(b)
		size := h.format.bytes()
		switch {
		case !ok || !allZeros(b[offsetHeaderBytes:size]):
			n.find(FindOffsets, o.File, 0, 0, "header does not verify")
			return nil
		case h.first != o.First:
			n.find(FindOffsets, o.File, 8, 0, "belongs to another file")
			return nil
		case h.floor != n.Floor:
			return nil // of a log that was emptied
		case begun && o.First != next, !begun && o.First > n.Start.Offset:
			n.find(FindOffsets, o.File, 0, 0, fmt.Sprintf("begins with offset %d where %d must come next", o.First, max(next, n.Start.Offset)))
			return nil
		}
		next, begun = o.First, true
		for at := int64(size); at < int64(len(b)); at += int64(size) {
			rest := b[at:]
			var r batch
			ok := len(rest) >= size && h.format.decode(rest, int(at)/size-1, &r)
			if r.isFiller() {
				newest = 0
			}
			switch {
			case !ok || !allZeros(rest[h.format.checked()+4:size]):
				n.find(FindOffsets, o.File, at, 0, fmt.Sprintf("record of offset %d does not verify", next))
				return nil
			case r.FirstOffset != next || r.newest < max(newest, r.Timestamp):
				n.find(FindOffsets, o.File, at, r.Index, fmt.Sprintf("record of offset %d where %d must come next", r.FirstOffset, next))
				return nil
			}
			next, newest = r.next(), r.newest
			err := each(&OffsetRecord{Applied: r.Applied, Newest: r.newest, Place: r.place, File: o.File, FilePlace: at})
			if err != nil {
				return err
			}
		}
	}
	return nil
}
