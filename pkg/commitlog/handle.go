package commitlog

import (
	"sync/atomic"

	"github.com/logd-io/logd/pkg/vfs"
)

// handle is an open file that the log shares with its readers. The last holder closes
// it, so that readers can finish when retention removes the file.
type handle struct {
	file    vfs.File
	mapping vfs.Mapping  // may be nil
	refs    atomic.Int64 // holders; 0: the file is permanently closed
	err     error        // the error from closing the file; only the last holder reads it
}

// newHandle returns a handle with one holder, the caller.
func newHandle(f vfs.File) *handle {
	h := &handle{file: f}
	h.refs.Store(1)
	return h
}

// acquire adds a holder. It returns false if the file is closed already.
func (h *handle) acquire() bool {
	for {
		n := h.refs.Load()
		if n == 0 {
			// The last holder has closed the file, and may have unmapped it.
			return false
		}
		if h.refs.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

// release removes a holder. The last one closes the file and gets the error of the close.
func (h *handle) release() error {
	if h.refs.Add(-1) != 0 {
		return nil
	}
	if h.mapping != nil {
		h.err = h.mapping.Close()
	}
	if h.file != nil {
		if err := h.file.Close(); h.err == nil {
			h.err = err
		}
	}
	return h.err
}

// drop is release for readers. They ignore the error: they have read what they wanted.
func (h *handle) drop() { _ = h.release() }
