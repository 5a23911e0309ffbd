package pack

import (
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// FilesAfter returns this node's files above a number, in order. It needs no manifest, so it works while Raft is stopped.
func (s *Store) FilesAfter(n manifest.Number) (files []manifest.File) {
	s.mu.Lock()
	for id, l := range s.files {
		if id.Compare(n) > 0 {
			f := manifest.File{Number: id.Number, Hash: id.hash, Size: l.size}
			f.IsIndex = strings.HasSuffix(l.name, ".index")
			f.IsKeys = strings.HasSuffix(l.name, ".keys")
			files = append(files, f)
		}
	}
	s.mu.Unlock()
	slices.SortFunc(files, func(a, b manifest.File) int { return a.Compare(b.Number) })
	return files
}

type paceWriter func(bytes int64) error

func (pace paceWriter) Write(p []byte) (int, error) { return len(p), pace(int64(len(p))) }

// Scrub verifies a file's hash, and calls pace after each read. If the file is corrupt or missing, Scrub returns nil,
// and Has returns false from then on, so that the packer fetches another copy.
func (s *Store) Scrub(f manifest.File, pace func(bytes int64) error) error {
	if !s.Has(f) { // Rescan watches it
		return nil
	}
	err := s.CopyTo(paceWriter(pace), f)
	if errors.Is(err, ErrMissing) || errors.As(err, new(*commitlog.CorruptError)) {
		return nil
	}
	return err
}

// Rescan finds out what other programs have done to the files of runs. It forgets those that are gone. It returns those that
// were missing or corrupt and are intact now, because a read error has passed or an operator has put a copy in place.
func (s *Store) Rescan(runs manifest.Runs) (restored []manifest.File, _ error) {
	s.handles.closeKept() // or reads would never see a copy that has taken the name of an open file
	names, err := s.fs.List(s.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var errs []error
	for f := range runs.Files {
		switch _, isListed := slices.BinarySearch(names, Name(f)); {
		case !isListed && s.local(f) != nil:
			if file, err := s.open(f); err == nil { // it is newer than the list; otherwise open has forgotten it
				errs = append(errs, file.Close())
			}
		case isListed && !s.Has(f):
			if err := s.adopt(f); err == nil {
				restored = append(restored, f)
			} else if !errors.Is(err, errWrongHash) && !errors.Is(err, fs.ErrNotExist) {
				errs = append(errs, err)
			}
		}
	}
	return restored, errors.Join(errs...)
}

// adopt makes Has true if the file with the name of f is intact.
func (s *Store) adopt(f manifest.File) error {
	l := &localFile{name: Name(f), size: f.Size}
	err := s.syncIntact(f)
	l.isCorrupt.Store(err != nil)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil || s.files[idOf(f)] == nil && !errors.Is(err, fs.ErrNotExist) { // Remove must find a bad copy too (S8)
		s.files[idOf(f)] = l
	}
	return err
}

func (s *Store) syncIntact(f manifest.File) error {
	file, err := s.fs.Open(s.Path(f))
	if err != nil {
		return err
	}
	defer file.Close()
	sum := sha256.New()
	// The extra byte gives a file that is too long another hash.
	if _, err := io.Copy(sum, io.NewSectionReader(file, 0, f.Size+1)); err != nil {
		return err
	}
	if string(sum.Sum(nil)) != f.Hash {
		return errWrongHash
	}
	// An operator's copy may be only in the page cache, and Has promises that a file is durable (S1).
	return errors.Join(file.Sync(), s.fs.SyncDir(s.dir))
}

// SetLost names the files that no peer has. Reads of those then fail as corrupt, so that clients do not retry forever. For any
// other file, they fail with ErrMissing or ErrAwaitsRepair.
func (s *Store) SetLost(files []manifest.File) { s.lost.Store(&files) }

// IsLost reports whether SetLost has named f.
func (s *Store) IsLost(f manifest.File) bool {
	lost := s.lost.Load()
	return lost != nil && slices.Contains(*lost, f)
}

// Path returns where f belongs.
func (s *Store) Path(f manifest.File) string { return s.path(Name(f)) }

// Ends returns, for each topic with retained records in some packs of a run, the offset after the last. It reads only the index.
func (s *Store) Ends(run *manifest.Run, packs []manifest.File, rules manifest.Rules) (map[uint64]record.Offset, error) {
	ends := make(map[uint64]record.Offset)
	for k, err := range s.walk(run, bound{}, func(*Chunk) bool { return true }) {
		if err != nil {
			return nil, err
		}
		if count, _ := k.retained(rules(k.Topic)); count > 0 && slices.Contains(packs, run.Packs[k.Pack]) {
			ends[k.Topic] = k.Next
		}
	}
	return ends, nil
}
