// Package buckettest has a bucket in memory, with faults. It works in virtual time.
package buckettest

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/logd-io/logd/internal/replica/store/bucket"
)

// Fault handles a call: "put", "get", "load", "replace", "list" or "delete".
// It may wait, fail, and run the call's effect now, later or never.
type Fault func(ctx context.Context, op, name string, effect func() error) error

// Memory is a bucket.Store.
type Memory struct {
	*objects
	CutListings atomic.Int64 // above 0: a listing fails after that many objects
	fault       atomic.Pointer[Fault]
}

type objects struct {
	url  string
	mu   sync.Mutex
	data map[string][]byte // immutable values; guarded by mu
}

// New returns an empty bucket.
func New(url string) *Memory {
	return &Memory{objects: &objects{url: url, data: make(map[string][]byte)}}
}

// Client returns another way to the same objects, with faults of its own.
func (m *Memory) Client() *Memory { return &Memory{objects: m.objects} }

// SetFault applies f to the later calls. It may be nil.
func (m *Memory) SetFault(f Fault) { m.fault.Store(&f) }

// Objects returns all objects. Their bytes must not be changed.
func (m *Memory) Objects() map[string][]byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.data)
}

// Set replaces an object or, with nil, deletes it, as another program would.
func (m *Memory) Set(name string, data []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.data[name] = data
	if data == nil {
		delete(m.data, name)
	}
}

func (m *Memory) call(ctx context.Context, op, name string, locked func() error) error {
	effect := func() error {
		m.mu.Lock()
		defer m.mu.Unlock()
		return locked()
	}
	err := context.Cause(ctx)
	if f := m.fault.Load(); err == nil && f != nil && *f != nil {
		err = (*f)(ctx, op, name, effect)
	} else if err == nil {
		err = effect()
	}
	if err != nil {
		return fmt.Errorf("%s %s/%s: %w", op, m.url, name, err)
	}
	return nil
}

func (m *Memory) read(ctx context.Context, op, name string) (data []byte, _ error) {
	err := m.call(ctx, op, name, func() error {
		data = m.data[name]
		if data == nil {
			return bucket.ErrNotFound
		}
		return nil
	})
	return data, err
}

// versionOf depends only on the bytes, as an ETag may.
func versionOf(data []byte) string {
	if data == nil {
		return ""
	}
	return bucket.Describe("", data).Hash
}

// URL implements bucket.Store.
func (m *Memory) URL() string { return m.url }

// Put implements bucket.Store.
func (m *Memory) Put(ctx context.Context, o bucket.Object, body io.ReaderAt) error {
	data := make([]byte, o.Size)
	if n, err := body.ReadAt(data, 0); n < len(data) {
		return err
	}
	return m.call(ctx, "put", o.Name, func() error {
		if bucket.Describe(o.Name, data) != o {
			return bucket.ErrCorrupt
		}
		m.data[o.Name] = data
		return nil
	})
}

// Get implements bucket.Store.
func (m *Memory) Get(ctx context.Context, name string, at, size int64) (io.ReadCloser, error) {
	data, err := m.read(ctx, "get", name)
	if err != nil {
		return nil, err
	} else if at+size > int64(len(data)) {
		return nil, fmt.Errorf("get %s/%s: %w", m.url, name, bucket.ErrCorrupt)
	}
	return io.NopCloser(bytes.NewReader(data[at:][:size])), nil
}

// Load implements bucket.Store.
func (m *Memory) Load(ctx context.Context, name string) (data []byte, version string, err error) {
	data, err = m.read(ctx, "load", name)
	return bytes.Clone(data), versionOf(data), err
}

// Replace implements bucket.Store.
func (m *Memory) Replace(ctx context.Context, name string, data []byte, version string) error {
	data = bytes.Clone(data)
	return m.call(ctx, "replace", name, func() error {
		if versionOf(m.data[name]) != version {
			return bucket.ErrChanged
		}
		m.data[name] = data
		return nil
	})
}

// List implements bucket.Store.
func (m *Memory) List(ctx context.Context, prefix string) iter.Seq2[bucket.Object, error] {
	var last string
	return func(yield func(bucket.Object, error) bool) {
		var all map[string][]byte
		if err := m.call(ctx, "list", prefix, func() error { all = maps.Clone(m.data); return nil }); err != nil {
			yield(bucket.Object{}, err)
			return
		}
		var listed int64
		for _, name := range slices.Sorted(maps.Keys(all)) {
			if !strings.HasPrefix(name, prefix) || name <= last {
				continue
			}
			var err error
			if cut := m.CutListings.Load(); cut > 0 && listed >= cut {
				err = fmt.Errorf("list %s/%s: %w", m.url, prefix, bucket.TransientError{Err: io.ErrUnexpectedEOF})
			}
			listed++
			if !yield(bucket.Object{Name: name, Size: int64(len(all[name]))}, err) || err != nil {
				return
			}
			last = name
		}
	}
}

// Delete implements bucket.Store.
func (m *Memory) Delete(ctx context.Context, name string) error {
	return m.call(ctx, "delete", name, func() error { delete(m.data, name); return nil })
}
