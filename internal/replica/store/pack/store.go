package pack

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/logd-io/logd/internal/base/compressed"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

// Dir is the directory of the packs, within a node's data directory.
const Dir = "packs"

// ErrMissing reports that this node lacks a file. Either it has yet to fetch it, or a newer manifest has replaced it.
var ErrMissing = errors.New("this node lacks a pack")

// ErrAwaitsRepair accompanies the corruption of a file that a peer may have.
var ErrAwaitsRepair = errors.New("a peer may have an intact copy")

// Name returns the name of a file in Dir.
func Name(f manifest.File) string {
	kind := "pack"
	if f.IsIndex {
		kind = "index"
	} else if f.IsKeys {
		kind = "keys"
	}
	return fmt.Sprintf("%d-%d-%x.%s", f.Term, f.Counter, f.Hash, kind)
}

// parseName is the inverse of Name.
func parseName(name string) (f manifest.File, ok bool) {
	f.IsIndex = strings.HasSuffix(name, ".index")
	f.IsKeys = strings.HasSuffix(name, ".keys")
	_, err := fmt.Sscanf(name, "%d-%d-%x.", &f.Term, &f.Counter, &f.Hash)
	return f, err == nil && Name(f) == name
}

// Store is one node's packs. It is safe for concurrent use.
type Store struct {
	*shared
	patience Patience
}

// shared is the state that all results of Store.With have in common.
type shared struct {
	// OnFault is called when a read lacks a file, or is the first to find it corrupt. It must not block. Set it before any use.
	OnFault func(manifest.File, error)

	fs      vfs.FS
	dir     string
	handles *handles
	blocks  *cache[Chunk]
	chunks  *cache[Batch]
	lost    atomic.Pointer[[]manifest.File] // nil: nothing repairs this store

	remote     *ranges // nil: there is no bucket
	uploaded   func() manifest.Number
	hasEvicted bool // EvictedFile exists

	mu       sync.Mutex
	files    map[fileID]*localFile       // the durable files; guarded by mu
	temps    map[string]bool             // the names of temporary files; true: it is abandoned. Guarded by mu
	suspects map[manifest.File]bool      // see Suspects; guarded by mu
	borrowed map[manifest.File]time.Time // guarded by mu
}

type fileID struct {
	manifest.Number
	hash string
}

func idOf(f manifest.File) fileID { return fileID{f.Number, f.Hash} }

type localFile struct {
	name      string
	size      int64
	isCorrupt atomic.Bool // its other chunks stay readable until it is replaced
	footer    atomic.Pointer[footer]
	keys      atomic.Pointer[keyIndex]
}

// Open lists the packs in a data directory. It writes nothing. A node calls Sync before it confirms any of them.
func Open(fsys vfs.FS, dataDir string) (*Store, error) {
	s := &Store{shared: &shared{
		OnFault: func(manifest.File, error) {}, fs: fsys, dir: path.Join(dataDir, Dir), handles: newHandles(),
		blocks: newCache[Chunk](), chunks: newCache[Batch](), files: make(map[fileID]*localFile), temps: make(map[string]bool),
	}}
	names, err := fsys.List(s.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list %s: %w", s.dir, err)
	}
	for _, name := range names {
		if f, ok := parseName(name); ok {
			info, err := fsys.Stat(s.path(name))
			if err != nil {
				return nil, err
			}
			s.files[idOf(f)] = &localFile{name: name, size: info.Size}
		} else if strings.HasSuffix(name, vfs.TempSuffix) {
			s.temps[name] = true
		}
	}
	return s, nil
}

// Sync makes the renames and removals of a killed process durable.
func (s *Store) Sync() error {
	if _, err := s.fs.Stat(s.dir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return s.fs.SyncDir(s.dir)
}

func (s *Store) path(name string) string { return path.Join(s.dir, name) }

func (s *Store) local(f manifest.File) *localFile {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.files[idOf(f)]
}

// Has reports whether f is durable on this node, and not known to be corrupt.
func (s *Store) Has(f manifest.File) bool {
	l := s.local(f)
	return l != nil && l.size == f.Size && !l.isCorrupt.Load()
}

// IsCorrupt reports whether this node has a corrupt copy of f.
func (s *Store) IsCorrupt(f manifest.File) bool { return s.local(f) != nil && !s.Has(f) }

// Missing returns the files of runs that this node needs and lacks, indexes first. It does not need evicted packs.
func (s *Store) Missing(runs manifest.Runs) (missing []manifest.File) {
	for f := range s.Unevicted(runs) {
		if !s.Has(f) && !s.IsEvicted(f) {
			missing = append(missing, f)
		}
	}
	return missing
}

// Size returns the total size of this node's files, obsolete ones included.
func (s *Store) Size() (bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.files {
		bytes += l.size
	}
	return bytes
}

func (s *Store) find(f manifest.File) (*localFile, error) {
	if l := s.local(f); l != nil {
		return l, nil
	}
	return nil, s.reportMissing(f)
}

func (s *Store) reportMissing(f manifest.File) error {
	s.OnFault(f, ErrMissing)
	// Clients retry after ErrMissing, and for a lost file they would do so forever.
	if s.IsLost(f) {
		return &commitlog.CorruptError{Path: s.Path(f), Reason: "no node has this file"}
	}
	return fmt.Errorf("%w: %s", ErrMissing, Name(f))
}

func (s *Store) reportCorrupt(f manifest.File, at int64, cause error) error {
	err := &commitlog.CorruptError{Path: s.path(Name(f)), Place: at, Reason: cause.Error()}
	if l := s.local(f); l != nil {
		wasCorrupt := l.isCorrupt.Swap(true)
		s.handles.drop(idOf(f))
		if !wasCorrupt {
			s.OnFault(f, err)
		}
	}
	if lost := s.lost.Load(); lost != nil && !slices.Contains(*lost, f) {
		return fmt.Errorf("%w; %w", err, ErrAwaitsRepair)
	}
	return err
}

// open opens a file by its name.
func (s *Store) open(f manifest.File) (vfs.File, error) {
	l, err := s.find(f)
	if err != nil {
		return nil, err
	}
	file, err := s.fs.Open(s.path(l.name))
	if errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) {
		s.handles.closeKept()
		file, err = s.fs.Open(s.path(l.name))
	}
	if errors.Is(err, fs.ErrNotExist) { // another program may have removed it
		s.handles.drop(idOf(f))
		s.mu.Lock()
		// A fetch may have published a new copy meanwhile, which must stay known.
		if s.files[idOf(f)] == l {
			delete(s.files, idOf(f))
		}
		s.mu.Unlock()
		return nil, s.reportMissing(f)
	}
	return file, err
}

// readStored returns a frame without verifying it. It reuses buf.
func (s *Store) readStored(buf []byte, f manifest.File, at Frame) ([]byte, error) {
	// A trailer has no checksum, so a corrupt size could otherwise exhaust the memory.
	if min(at.At, at.Stored, at.Raw) < 0 || max(at.Stored, at.Raw) > maxFrameBytes || at.At > f.Size-at.Stored {
		return nil, s.reportCorrupt(f, at.At, errMalformed)
	}
	buf = slices.Grow(buf[:0], int(at.Stored))[:at.Stored]
	if !s.isRemote(f) {
		err := s.readLocal(buf, f, at.At)
		// The pack may have been evicted or found corrupt since the check. The bucket then serves the read.
		if err == nil || !s.isRemote(f) {
			return buf, err
		}
	}
	return buf, s.readRemote(buf, f, at.At)
}

// readLocal fills buf from a file, which it keeps open.
func (s *Store) readLocal(buf []byte, f manifest.File, at int64) (err error) {
	h := s.handles.find(idOf(f))
	if h == nil {
		h, err = s.openHandle(f)
		if err != nil {
			return err
		}
		if s.Has(f) { // a corrupt copy is about to be replaced, perhaps by an operator
			s.handles.keep(h)
		}
	}
	defer s.handles.release(h)
	return s.readFull(h.file, buf, f, at)
}

// readByName fills buf from the file that has the name of f now. A kept file stays intact when another program removes or replaces it.
func (s *Store) readByName(buf []byte, f manifest.File, at int64) error {
	h, err := s.openHandle(f)
	if err != nil {
		return err
	}
	defer s.handles.release(h)
	return s.readFull(h.file, buf, f, at)
}

func (s *Store) openHandle(f manifest.File) (*handle, error) {
	return s.handles.open(idOf(f), func() (vfs.File, error) { return s.open(f) })
}

func (s *Store) readFull(file vfs.File, buf []byte, f manifest.File, at int64) error {
	if n, err := file.ReadAt(buf, at); n < len(buf) {
		return s.reportCorrupt(f, at, cmp.Or(err, io.ErrUnexpectedEOF))
	}
	return nil
}

// buffers is the memory of one decoded frame.
type buffers struct {
	stored, raw []byte
	batches     []Batch
}

// readFrame passes a verified frame to parse, whose error counts as corruption.
func (s *Store) readFrame(buf *buffers, f manifest.File, at Frame, parse func(raw []byte) error) error {
	return s.readChecked(&buf.stored, f, at, func(stored []byte) error {
		if err := compressed.Decode(buf.rawFor(at), stored); err != nil {
			return err
		}
		return parse(buf.raw)
	})
}

// rawFor gives buf.raw the decompressed size of a frame, and returns it.
func (buf *buffers) rawFor(at Frame) []byte {
	buf.raw = slices.Grow(buf.raw[:0], int(at.Raw)+compressed.Slack)[:at.Raw]
	return buf.raw
}

// readChecked reads stored bytes into buf, and passes them to check. An error of check counts as corruption, and starts
// a repair.
func (s *Store) readChecked(buf *[]byte, f manifest.File, at Frame, check func(stored []byte) error) (err error) {
	*buf, err = s.readStored(*buf, f, at)
	if err != nil {
		return err
	}
	err = check(*buf)
	if err == nil {
		return nil
	}
	if s.isRemote(f) {
		return s.reportBadObject(f, fmt.Errorf("%s/%s, at byte %d: %w: %w", s.remote.store.URL(), ObjectOf(f).Name, at.At, bucket.ErrCorrupt, err))
	}
	return s.reportCorrupt(f, at.At, err)
}

// readStoredChunk is readChecked for a chunk. It also lets the bucket's cache read ahead.
func (s *Store) readStoredChunk(buf *[]byte, run *manifest.Run, k *Chunk, check func(stored []byte) error) error {
	err := s.readChecked(buf, run.Packs[k.Pack], k.Frame, check)
	if e := InBucket(err); e != nil {
		e.Chunk = k
	}
	if err != nil {
		return err
	}
	s.readAhead(run, k)
	return nil
}

// readChunk returns the batches of a chunk, in buf.
func (s *Store) readChunk(buf *buffers, run *manifest.Run, k *Chunk) ([]Batch, error) {
	err := s.readStoredChunk(&buf.stored, run, k, func(stored []byte) (err error) {
		expected := min(k.Count, uint64(k.Headers)/minHeaderBytes, uint64(k.Raw)/rowBytes)
		buf.batches, err = k.unpack(slices.Grow(buf.batches[:0], int(expected)), buf.rawFor(k.Frame), stored)
		return err
	})
	if err != nil {
		return nil, err
	}
	return buf.batches, nil
}

// CopyTo writes a whole local file to w, and returns a *commitlog.CorruptError unless it had the right hash.
func (s *Store) CopyTo(w io.Writer, f manifest.File) error {
	buf := make([]byte, min(f.Size, writeBytes))
	sum := sha256.New()
	l := s.local(f)
	for at := int64(0); at < f.Size; at += int64(len(buf)) {
		buf = buf[:min(f.Size-at, writeBytes)]
		if err := s.readByName(buf, f, at); err != nil {
			return err
		}
		if _, err := io.MultiWriter(sum, w).Write(buf); err != nil {
			return err
		}
	}
	switch isIntact := string(sum.Sum(nil)) == f.Hash; {
	case !isIntact && l != s.local(f): // a repair has replaced the file meanwhile, and the new copy must not count as corrupt
		return s.reportMissing(f)
	case !isIntact:
		return s.reportCorrupt(f, 0, errWrongHash)
	case l != nil:
		l.isCorrupt.Store(false) // a read error has passed
	}
	return nil
}

// Remove durably removes obsolete files (S4): those with a number up to last that no run in named has. It spares the
// ones that mayGo refuses. It also removes abandoned temporary files.
//
// It returns how many obsolete files are left. A removed or replaced file counts as left while a read has it open,
// since the disk keeps its records until then, and a purge must wait for that (S8). One goroutine at a time may call
// Remove.
func (s *Store) Remove(last manifest.Number, named manifest.Runs, mayGo func(manifest.Number) bool) (left int, _ error) {
	s.mu.Lock()
	obsolete := maps.Clone(s.files)
	temps := maps.Clone(s.temps)
	known := s.known()
	s.mu.Unlock()
	for f := range named.Files {
		if known.mayHave(f.Number) {
			delete(obsolete, idOf(f))
		}
	}
	doomed := make(map[string]fileID)
	for name, isAbandoned := range temps {
		if isAbandoned {
			doomed[name] = fileID{}
		}
	}
	for id, l := range obsolete {
		switch {
		case id.Compare(last) > 0:
			// This node may have confirmed the file for a swap that is yet to be committed (S1, S4).
		case mayGo(id.Number):
			doomed[l.name] = id
		default:
			left++
		}
	}
	if len(doomed) == 0 {
		return left + s.handles.countStale(), nil
	}
	for _, name := range slices.Sorted(maps.Keys(doomed)) {
		if err := s.fs.Remove(s.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return left + len(doomed), err
		}
		s.handles.drop(doomed[name])
	}
	// Without the sync, a power loss could bring erased records back after the node has confirmed their purge (S8).
	// After a failure the files stay known, so the next call tries again.
	if err := s.fs.SyncDir(s.dir); err != nil {
		return left + len(doomed), err
	}
	s.mu.Lock()
	for name, id := range doomed {
		delete(s.files, id)
		delete(s.temps, name)
	}
	s.mu.Unlock()
	// The caches may have erased records too (S8).
	s.chunks.clear()
	if s.remote != nil { // an evicted pack becomes obsolete along with a local index
		s.forgetObjects(last, named)
	}
	return left + s.handles.countStale(), nil
}
