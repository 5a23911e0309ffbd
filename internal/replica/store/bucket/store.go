// Package bucket is a cluster's prefix in an object store: the names and formats of its objects, and what the store must
// offer. Package packer decides what to upload, evict and delete. DESIGN.md has the rules.
package bucket

import (
	"context"
	"errors"
	"io"
	"iter"
	"time"
)

// The objects below a cluster's prefix.
const (
	HeadName     = "head"
	ConflictName = "conflict"
	PacksDir     = "packs/"  // the files of runs, under their local names
	PointsDir    = "points/" // the parts of restore points
	ProbesDir    = "probes/" // what Check writes, and deletes again
)

var (
	// ErrNotFound means that the bucket exists, and certainly lacks the object.
	ErrNotFound = errors.New("the bucket has no such object")
	// ErrChanged refuses a conditional write.
	ErrChanged = errors.New("the object has changed since it was read")
	// ErrCorrupt means that an object has other bytes, or fewer, than were written.
	ErrCorrupt = errors.New("the object is corrupt")
)

// TransientError is a failure that may pass by itself, such as throttling, a server's error or a lost connection.
type TransientError struct{ Err error }

func (e TransientError) Error() string { return e.Err.Error() }

func (e TransientError) Unwrap() error { return e.Err }

// Object describes an object. Its name is relative to the prefix.
type Object struct {
	Name string
	Size int64
	Hash string // SHA-256, in binary; a listing lacks it
}

// Store is one prefix of a bucket. It is safe for concurrent use. Each call retries passing failures a few times, and fails
// with a TransientError if it makes no progress. A write that has failed may still take effect, even much later.
type Store interface {
	// URL returns the location, like s3://name/prefix.
	URL() string
	// Put stores an object in one piece. It fails, and stores nothing, unless the body has o's size and hash.
	Put(ctx context.Context, o Object, body io.ReaderAt) error
	// Get returns size bytes from a byte offset on, with size above 0. A reader that ends early returns an error. If the
	// object itself is too short, that is ErrCorrupt.
	Get(ctx context.Context, name string, at, size int64) (io.ReadCloser, error)
	// Load returns an object of at most MaxLoadBytes, and its version.
	Load(ctx context.Context, name string) (data []byte, version string, err error)
	// Replace writes an object if it has that version or, with "", does not exist. Otherwise it returns ErrChanged. So may
	// the retry of a write that has succeeded.
	Replace(ctx context.Context, name string, data []byte, version string) error
	// List yields the objects whose names begin so, in any order, and ends with the first error. After an error, a further loop
	// over the same sequence yields the remaining objects.
	List(ctx context.Context, prefix string) iter.Seq2[Object, error]
	// Delete is idempotent.
	Delete(ctx context.Context, name string) error
}

// Copier is a Store that can copy and verify an object by itself.
type Copier interface {
	Copy(ctx context.Context, from Store, o Object) error
}

// MaxLoadBytes limits Store.Load.
const MaxLoadBytes = 4 << 20

// Config is a node's settings for its bucket.
type Config struct {
	Store Store // nil: there is no bucket
	// LocalBytes is how much of the uploaded packs stays on the disk. 0: all.
	LocalBytes int64
	// CacheBytes is the memory for ranges of evicted packs.
	CacheBytes int64
	// HasNoReadTimeout lets a range of an evicted pack take as long as the store keeps trying.
	HasNoReadTimeout bool
	// PointInterval is the time between two restore points, and between two looks at the head.
	PointInterval time.Duration
	// DeleteDelay is how long the head must have shown an object as obsolete. A restore and a second writer get that time.
	DeleteDelay time.Duration
}
