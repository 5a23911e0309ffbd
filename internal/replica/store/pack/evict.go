package pack

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

// EvictedFile is the name of a file beside Dir. It exists while the node has evicted any pack, and contains the
// bucket's URL.
const EvictedFile = "evicted"

// ObjectOf returns the object of a file.
func ObjectOf(f manifest.File) bucket.Object {
	return bucket.Object{Name: bucket.PacksDir + Name(f), Size: f.Size, Hash: f.Hash}
}

// FileOf is the inverse of ObjectOf, for the fields that a name has.
func FileOf(o bucket.Object) (_ manifest.File, ok bool) {
	name, isPack := strings.CutPrefix(o.Name, bucket.PacksDir)
	f, ok := parseName(name)
	f.Size = o.Size
	return f, ok && isPack
}

// UseBucket lets reads get packs from the bucket if this node lacks them. uploaded returns the number up to which files
// are in the bucket. c may be empty, for a node without one.
//
// If this node has evicted packs, UseBucket returns an error unless c is the bucket that has them. Call it before any
// other method, and call CloseBucket in the end.
func (s *Store) UseBucket(c bucket.Config, uploaded func() manifest.Number) error {
	url, err := vfs.ReadFile(s.fs, s.evictedPath())
	s.hasEvicted = err == nil
	// With another bucket, the node would count on objects that do not exist.
	if s.hasEvicted && (c.Store == nil || c.Store.URL() != string(url)) {
		return fmt.Errorf("this node has evicted records to %.300s, so its bucket block must keep that url. To leave the bucket, first run "+
			"without local_size until logd_bucket_evicted_bytes is 0. If you have copied its objects to the new url, delete %s. "+
			"Without that copy, deleting the file leaves the evicted records unreadable", url, s.evictedPath())
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if c.Store != nil {
		s.remote = newRanges(c.Store, c.CacheBytes)
		s.uploaded = uploaded
		s.remote.hasNoTimeout = c.HasNoReadTimeout
		s.suspects = make(map[manifest.File]bool)
		s.borrowed = make(map[manifest.File]time.Time)
	}
	return nil
}

// CloseBucket ends the reads from the bucket.
func (s *Store) CloseBucket() {
	if s.remote != nil {
		s.remote.close()
	}
}

func (s *Store) evictedPath() string { return path.Join(path.Dir(s.dir), EvictedFile) }

// MarkEvicted writes or removes EvictedFile. One goroutine at a time may call it.
func (s *Store) MarkEvicted(hasEvicted bool) (err error) {
	switch {
	case hasEvicted == s.hasEvicted:
	case hasEvicted:
		err = vfs.WriteFileAtomic(s.fs, s.evictedPath(), []byte(s.remote.store.URL()))
	default:
		err = s.fs.Remove(s.evictedPath())
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			err = s.fs.SyncDir(path.Dir(s.dir))
		}
	}
	if err == nil {
		s.hasEvicted = hasEvicted
	}
	return err
}

func (s *Store) isUploaded(f manifest.File) bool {
	return s.remote != nil && f.Compare(s.uploaded()) <= 0
}

// isRemote reports whether reads of f go to the bucket. Indexes and key files are always local.
func (s *Store) isRemote(f manifest.File) bool {
	return !f.IsIndex && !f.IsKeys && s.isUploaded(f) && !s.Has(f)
}

// IsInBucket reports whether f, which a run names, is uploaded, and its object is not known to be bad.
func (s *Store) IsInBucket(f manifest.File) bool {
	if !s.isUploaded(f) {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.suspects[f]
}

// IsEvicted reports whether this node relies on the bucket for f.
func (s *Store) IsEvicted(f manifest.File) bool {
	// A corrupt local copy must not count as evicted, or nothing would replace it.
	return !f.IsIndex && !f.IsKeys && s.IsInBucket(f) && s.local(f) == nil
}

// numberFilter is a Bloom filter of file numbers, with one bit for each. In a long history most files are evicted, and
// the filter rules those out without a lookup under the store's lock.
type numberFilter []uint64

func (b numberFilter) word(n manifest.Number) *uint64 {
	return &b[uint32(n.Term*7919+n.Counter/64)%uint32(len(b))]
}
func (b numberFilter) add(n manifest.Number)          { *b.word(n) |= 1 << (n.Counter % 64) }
func (b numberFilter) mayHave(n manifest.Number) bool { return *b.word(n)&(1<<(n.Counter%64)) != 0 }

// known returns the local and the suspected files. mu is held.
func (s *Store) known() numberFilter {
	b := make(numberFilter, len(s.files)+1)
	for id := range s.files {
		b.add(id.Number)
	}
	for f := range s.suspects {
		b.add(f.Number)
	}
	return b
}

// Unevicted is runs.Files, but skips nearly all packs that are evicted and not suspected.
func (s *Store) Unevicted(runs manifest.Runs) iter.Seq[manifest.File] {
	if s.remote == nil {
		return runs.Files
	}
	return func(yield func(manifest.File) bool) {
		uploaded := s.uploaded()
		s.mu.Lock()
		known := s.known()
		s.mu.Unlock()
		for f := range runs.Files {
			isEvictable := !f.IsIndex && !f.IsKeys && f.Compare(uploaded) <= 0
			if isEvictable && !known.mayHave(f.Number) {
				continue
			}
			if !yield(f) {
				return
			}
		}
	}
}

func (s *Store) readRemote(buf []byte, f manifest.File, at int64) error {
	if s.patience == NoRequest {
		return &BucketError{url: s.remote.store.URL()}
	}
	err := s.remote.read(buf, f, at, s.patience == Wait)
	if failure, ok := errors.AsType[*BucketError](err); ok && bucket.IsBad(failure.Cause) {
		return s.reportBadObject(f, failure.Cause)
	}
	return err
}

func (s *Store) reportBadObject(f manifest.File, cause error) error {
	s.Suspect(f)
	// Until no peer can repair the object, the error must be one that clients retry.
	if s.IsLost(f) {
		return &commitlog.CorruptError{Path: s.Path(f), Reason: "no node has this file, and " + cause.Error()}
	}
	return &BucketError{Cause: cause}
}

// Suspect notes that the object of f may be missing or corrupt, so that the packer calls VerifyObject.
func (s *Store) Suspect(f manifest.File) {
	s.mu.Lock()
	defer s.mu.Unlock()
	// A confirmed fault stays confirmed, or the object would count as a copy again.
	if !s.suspects[f] {
		s.suspects[f] = false
	}
}

// Suspects returns the files whose objects may be missing or corrupt. The value says that VerifyObject has confirmed it.
func (s *Store) Suspects() map[manifest.File]bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.suspects)
}

// VerifyObject reads the whole object of f, and remembers whether it is bad.
func (s *Store) VerifyObject(ctx context.Context, f manifest.File) error {
	err := bucket.CopyTo(ctx, s.remote.store, io.Discard, ObjectOf(f))
	s.mu.Lock()
	defer s.mu.Unlock()
	if bucket.IsBad(err) {
		s.suspects[f] = true
	} else if _, was := s.suspects[f]; was && err == nil {
		delete(s.suspects, f)
		// The cache may still have ranges of the bad object.
		s.remote.drop(func(n manifest.Number) bool { return n == f.Number })
	}
	return err
}

// Upload stores this node's copy of f in the bucket.
func (s *Store) Upload(ctx context.Context, f manifest.File) error {
	file, err := s.open(f)
	if err != nil {
		return err
	}
	defer file.Close()
	err = s.remote.store.Put(ctx, ObjectOf(f), file)
	if err != nil && ctx.Err() == nil {
		// The local file may be corrupt. Reading it starts the repair, without which each retry would fail too.
		if local := s.CopyTo(io.Discard, f); local != nil {
			return local
		}
	}
	return err
}

// Download is Receive from the bucket.
func (s *Store) Download(ctx context.Context, f manifest.File) error {
	w, err := s.create(f)
	if err != nil {
		return err
	}
	defer w.discard()
	err = bucket.CopyTo(ctx, s.remote.store, w, ObjectOf(f))
	if err == nil {
		return w.publish()
	}
	if bucket.IsBad(err) {
		s.Suspect(f)
	}
	return err
}

// Evict durably removes the local copy of a pack whose object is verified. It must not run beside Remove.
func (s *Store) Evict(f manifest.File) error {
	if err := s.fs.Remove(s.Path(f)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	s.handles.drop(idOf(f))
	// The store forgets the file only after the sync. Otherwise a power loss could bring it back after a purge (S8).
	if err := s.fs.SyncDir(s.dir); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.files, idOf(f))
	return nil
}

// borrow asks the packer to keep a pack on this node's disk for a while. A scan of many topics jumps around in its
// packs too much for the cache of the bucket's ranges.
func (s *Store) borrow(f manifest.File) {
	if s.remote != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.borrowed[f] = time.Now()
	}
}

// Borrowed returns up to n packs that such readers have used in the last half minute, the most recent first.
func (s *Store) Borrowed(n int) []manifest.File {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.borrowed, func(_ manifest.File, at time.Time) bool { return time.Since(at) > 30*time.Second })
	files := slices.SortedFunc(maps.Keys(s.borrowed), func(a, b manifest.File) int { return s.borrowed[b].Compare(s.borrowed[a]) })
	return files[:min(len(files), n)]
}

// forgetObjects forgets the ranges and suspicions of obsolete files.
func (s *Store) forgetObjects(last manifest.Number, named manifest.Runs) {
	gone := make(map[manifest.Number]bool)
	for _, id := range s.remote.cachedIDs() {
		gone[id.file] = true
	}
	for f := range s.Suspects() {
		gone[f.Number] = true
	}
	for f := range named.Files {
		delete(gone, f.Number)
	}
	isGone := func(n manifest.Number) bool { return n.Compare(last) <= 0 && gone[n] }
	s.remote.drop(isGone)
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.suspects, func(f manifest.File, _ bool) bool { return isGone(f.Number) })
}
