package pack

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/pkg/vfs"
)

const (
	writeBytes = 256 << 10
	// syncBytes is how much a file grows between syncs. The log's syncs may have to wait for that much.
	syncBytes = 1 << 20
)

var errWrongHash = errors.New("the file has another SHA-256 than its name")

// newFile is a file that is being written under a temporary name. Its owner calls discard in the end.
type newFile struct {
	manifest.File // Size includes buf
	s             *Store
	temp          string
	file          vfs.File // nil: it is closed
	sum           hash.Hash
	buf           []byte
	synced        int64
}

func (s *Store) create(f manifest.File) (_ *newFile, err error) {
	w := &newFile{File: f, s: s, sum: sha256.New()}
	w.Size = 0
	s.mu.Lock()
	// A fetch and a download of one file can overlap, and Remove may be deleting an abandoned name.
	for n := 0; ; n++ {
		w.temp = fmt.Sprintf("%d-%d.%d%s", f.Term, f.Counter, n, vfs.TempSuffix)
		if _, isTaken := s.temps[w.temp]; !isTaken {
			break
		}
	}
	s.temps[w.temp] = false
	isFirst := len(s.files) == 0
	s.mu.Unlock()
	_, err = s.fs.Stat(s.dir)
	if isFirst || err != nil {
		err = s.fs.MkdirAll(s.dir)
	}
	if err == nil {
		w.file, err = s.fs.Create(s.path(w.temp))
	}
	if err != nil {
		w.file = nil
		w.discard()
		return nil, err
	}
	return w, nil
}

func (w *newFile) Write(p []byte) (int, error) {
	w.buf = append(w.buf, p...)
	w.Size += int64(len(p))
	if len(w.buf) < writeBytes {
		return len(p), nil
	}
	return len(p), w.flush(w.Size-w.synced >= syncBytes)
}

func (w *newFile) flush(mustSync bool) error {
	w.sum.Write(w.buf)
	_, err := w.file.WriteAt(w.buf, w.Size-int64(len(w.buf)))
	w.buf = w.buf[:0]
	if err != nil || !mustSync {
		return err
	}
	w.synced = w.Size
	return w.file.Sync()
}

// publish makes the file durable under its name. If w.Hash is set, the file must have it.
func (w *newFile) publish() error {
	s := w.s
	// The sync precedes the rename. Open trusts a file by its name and size, so a power loss must leave no torn one.
	syncErr := w.flush(true)
	closeErr := w.file.Close()
	w.file = nil
	w.buf = nil
	if err := errors.Join(syncErr, closeErr); err != nil {
		return err
	}
	sum := string(w.sum.Sum(nil))
	w.Hash = cmp.Or(w.Hash, sum)
	// A peer sends its file while it verifies it, so without this check its corruption would spread.
	if w.Hash != sum {
		return errWrongHash
	}
	l := &localFile{name: Name(w.File), size: w.Size}
	if err := s.fs.Rename(s.path(w.temp), s.path(l.name)); err != nil {
		return err
	}
	s.handles.drop(idOf(w.File)) // an open file would still be the replaced copy
	// Once Has is true, the node tells the leader that it has the file, and may remove the files that it replaces. So
	// the new name must survive a power loss first (S1).
	err := s.fs.SyncDir(s.dir)
	if err != nil {
		l.size = 0 // Has is false, but Remove finds it
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.temps, w.temp)
	s.files[idOf(w.File)] = l
	w.temp = ""
	return err
}

// discard removes the file unless it is published.
func (w *newFile) discard() {
	if w.temp == "" {
		return
	}
	if w.file != nil {
		_ = w.file.Close() // its contents do not matter
	}
	_ = w.s.fs.Remove(w.s.path(w.temp)) // Store.Remove repeats and syncs that
	w.s.mu.Lock()
	defer w.s.mu.Unlock()
	w.s.temps[w.temp] = true
}

// Receive stores a file from a peer durably, if it has the right hash. It replaces a corrupt copy.
func (s *Store) Receive(f manifest.File, r io.Reader) error {
	w, err := s.create(f)
	if err != nil {
		return err
	}
	defer w.discard()
	if _, err := io.CopyN(w, r, f.Size); err != nil {
		return err
	}
	return w.publish()
}
