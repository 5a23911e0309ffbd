package commitlog

import (
	"fmt"
	"sync"

	"github.com/logd-io/logd/pkg/vfs"
)

// windowBytes is how much a scan reads at once.
const windowBytes = 64 << 10

// window reads a segment forward through a buffer, and searches it for frames.
type window struct {
	file    vfs.File
	path    string
	end     int64 // the window reads nothing beyond this byte offset
	off     int64 // byte offset of buf
	buf     []byte
	storage []byte
	pace    func(bytes int64) error // called before each read; nil: as fast as the disk allows
}

var windowPool = sync.Pool{New: func() any { return &window{storage: make([]byte, windowBytes)} }}

// newWindow returns a window on s up to the byte offset end. The caller calls its free method when done.
func newWindow(s *segment, end int64) *window {
	w := windowPool.Get().(*window)
	*w = window{file: s.handle.file, path: s.path, end: end, storage: w.storage}
	return w
}

func (w *window) free() {
	storage := w.storage
	if len(storage) > 16*windowBytes {
		storage = make([]byte, windowBytes) // do not pool a buffer that grew for a very large frame
	}
	*w = window{storage: storage}
	windowPool.Put(w)
}

// at returns the n bytes at byteOffset, fewer at the end. They are valid until the next call.
func (w *window) at(byteOffset, n int64) ([]byte, error) {
	n = min(n, w.end-byteOffset)
	if n <= 0 {
		return nil, nil
	}
	if byteOffset < w.off || byteOffset+n > w.off+int64(len(w.buf)) {
		if int64(len(w.storage)) < n {
			w.storage = make([]byte, n)
		}
		w.buf = w.storage[:min(int64(len(w.storage)), w.end-byteOffset)]
		w.off = byteOffset
		if w.pace != nil {
			if err := w.pace(int64(len(w.buf))); err != nil {
				w.buf = nil
				return nil, err
			}
		}
		if err := readFull(w.file, w.buf, byteOffset); err != nil {
			w.buf = nil
			if w.shrinkToFileSize() {
				return w.at(byteOffset, n)
			}
			return nil, fmt.Errorf("read %s at %d: %w", w.path, byteOffset, err)
		}
	}
	return w.buf[byteOffset-w.off:][:n], nil
}

// shrinkToFileSize lowers w.end to the file's size if the file is shorter, and reports whether it did. The missing
// bytes then count as corruption, not as a disk that cannot be read.
func (w *window) shrinkToFileSize() bool {
	size, err := w.file.Size()
	if err != nil || size >= w.end {
		return false
	}
	w.end = size
	return true
}

// header returns the frame header at byteOffset. ok is false if none verifies there.
func (w *window) header(id uint64, byteOffset int64) (h frameHeader, ok bool, err error) {
	b, err := w.at(byteOffset, frameHeaderBytes)
	if err != nil {
		return h, false, err
	}
	h, ok = decodeHeader(b, id, byteOffset)
	if ok && byteOffset+h.bytes() > w.end {
		ok = false
	}
	return h, ok, nil
}

// search returns the first frame header that verifies at byteOffset or after it, and where it is.
func (w *window) search(id uint64, byteOffset int64) (h frameHeader, at int64, ok bool, err error) {
	for byteOffset+frameHeaderBytes <= w.end {
		b, err := w.at(byteOffset, min(int64(len(w.storage)), w.end-byteOffset))
		if err != nil {
			return h, 0, false, err
		}
		i := int64(0)
		for ; i+frameHeaderBytes <= int64(len(b)); i += frameAlign {
			if h, ok := decodeHeader(b[i:], id, byteOffset+i); ok {
				return h, byteOffset + i, true, nil
			}
		}
		byteOffset += i
	}
	return h, 0, false, nil
}

// searchAfter returns the first plausible frame after the corrupt frame at p. A frame is plausible if the gap before
// it is large enough for the missing frames, its index is at most limit, and its term is at least the given term,
// which is the term of the entry before p.
func (w *window) searchAfter(id uint64, p point, limit, term uint64) (h frameHeader, at int64, ok bool, err error) {
	for byteOffset := p.byteOffset + frameAlign; ; byteOffset = at + frameAlign {
		h, at, ok, err = w.search(id, byteOffset)
		if err != nil || !ok {
			return h, at, false, err
		}
		maxFrames := uint64(at-p.byteOffset) / frameHeaderBytes
		isIndexPlausible := h.index > p.index && h.index <= limit && h.index-p.index <= maxFrames
		if isIndexPlausible && h.term >= term {
			return h, at, true, nil
		}
	}
}

// tailCorruption returns "" if only zeros follow from byteOffset on, which is the clean end of a segment. Otherwise it returns
// the reason why there is no valid frame at byteOffset.
func (w *window) tailCorruption(byteOffset int64) (string, error) {
	clean, err := w.isZero(byteOffset)
	if err != nil || clean {
		return "", err
	}
	return "frame header checksum mismatch", nil
}

// isZero reports whether nothing but zeros follows from byteOffset on.
func (w *window) isZero(byteOffset int64) (bool, error) {
	for byteOffset < w.end {
		b, err := w.at(byteOffset, min(int64(len(w.storage)), w.end-byteOffset))
		if err != nil {
			return false, err
		}
		if !isAllZeros(b) {
			return false, nil
		}
		byteOffset += int64(len(b))
	}
	return true, nil
}
