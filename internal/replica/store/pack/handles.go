package pack

import (
	"math"
	"sync"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/logd-io/logd/pkg/vfs"
)

// KeepOpen sets how many files the store keeps open between reads, and closes those that it has kept so far. A new
// store keeps none. Call it with 0 when the store is no longer used.
func (s *Store) KeepOpen(limit int) {
	s.handles.mu.Lock()
	s.handles.limit = limit
	s.handles.mu.Unlock()
	s.handles.closeKept()
}

// handles shares open files among reads. The last user of a file closes it, so nobody waits for another's slow read.
type handles struct {
	mu    sync.Mutex                          // guards all below, and is never held across a call of the filesystem
	limit int                                 // of kept
	kept  simplelru.LRUCache[fileID, *handle] // counts as a user of each
	all   map[*handle]struct{}                // from before a file is opened until after it is closed
}

type handle struct {
	id      fileID
	file    vfs.File // nil until it is opened
	users   int      // guarded by handles.mu
	isStale bool     // the file may have lost its name; guarded by handles.mu
}

func newHandles() *handles {
	kept, _ := simplelru.NewLRU[fileID, *handle](math.MaxInt, nil) // only a size of 0 fails
	return &handles{kept: kept, all: make(map[*handle]struct{})}
}

// find returns a kept file, which the caller releases, or nil.
func (hs *handles) find(id fileID) *handle {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	h, ok := hs.kept.Get(id)
	if ok {
		h.users++
	}
	return h
}

// open returns a new handle, which the caller releases.
func (hs *handles) open(id fileID, open func() (vfs.File, error)) (*handle, error) {
	h := &handle{id: id, users: 1}
	// The handle is listed first. Otherwise drop could miss a file that is opened just before its removal.
	hs.mu.Lock()
	hs.all[h] = struct{}{}
	hs.mu.Unlock()
	file, err := open()
	if err != nil {
		hs.release(h)
		return nil, err
	}
	h.file = file
	return h, nil
}

// keep leaves the caller's file open for later reads. If that exceeds the limit, it gives up the least recently used
// one.
func (hs *handles) keep(h *handle) {
	var oldest *handle
	hs.mu.Lock()
	if !h.isStale && !hs.kept.Contains(h.id) {
		h.users++
		hs.kept.Add(h.id, h)
	}
	if hs.kept.Len() > hs.limit {
		_, oldest, _ = hs.kept.RemoveOldest()
	}
	hs.mu.Unlock()
	if oldest != nil {
		hs.release(oldest)
	}
}

func (hs *handles) release(h *handle) {
	hs.mu.Lock()
	h.users--
	isUsed := h.users > 0
	hs.mu.Unlock()
	if isUsed {
		return
	}
	if h.file != nil {
		_ = h.file.Close() // it was only read
	}
	hs.mu.Lock()
	defer hs.mu.Unlock()
	delete(hs.all, h)
}

// drop makes later reads open a file again. Call it after the file is removed or replaced.
func (hs *handles) drop(id fileID) {
	hs.mu.Lock()
	for h := range hs.all {
		if h.id == id {
			h.isStale = true
		}
	}
	h, isKept := hs.kept.Peek(id)
	hs.kept.Remove(id)
	hs.mu.Unlock()
	if isKept {
		hs.release(h)
	}
}

// closeKept closes each kept file as soon as no read uses it.
func (hs *handles) closeKept() {
	hs.mu.Lock()
	kept := hs.kept.Values()
	hs.kept.Purge()
	hs.mu.Unlock()
	for _, h := range kept {
		hs.release(h)
	}
}

// countStale returns how many dropped files are still open for reads in flight.
func (hs *handles) countStale() (count int) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	for h := range hs.all {
		if h.isStale {
			count++
		}
	}
	return count
}

// CountStale returns how many files that may have been removed are still open for reads in flight.
func (s *Store) CountStale() int { return s.handles.countStale() }
