package offline

import (
	"crypto/sha256"
	"errors"
	"io/fs"
	"path"
	"slices"
	"sync/atomic"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/pkg/vfs"
)

const copiesFile = "copied"

// copyID is the SHA-256 of an object's URL, which includes the hash of its content.
type copyID [sha256.Size]byte

// copyJournal lists the objects that a restore has verified in its target, so that a further run need not download them.
// It is safe for concurrent use.
//
//	copyID | copyID | ...
//
// The file needs no checksum. A torn or corrupt id matches no object, and that object is verified again.
type copyJournal struct {
	url     string
	earlier map[copyID]bool // immutable
	file    vfs.File
	size    atomic.Int64
}

// openCopyJournal forgets the objects that the target's listing lacks, since their next copies will be unverified at first.
func openCopyJournal(fsys vfs.FS, dir string, target *listedBucket, runs manifest.Runs) (*copyJournal, error) {
	name := path.Join(dir, copiesFile)
	data, err := vfs.ReadFile(fsys, name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	stored := parseCopyIDs(data)
	j := &copyJournal{url: target.URL(), earlier: map[copyID]bool{}}
	var kept []byte
	for f := range runs.Files {
		if id := j.idOf(f); stored[id] && target.has(f) {
			j.earlier[id] = true
			kept = append(kept, id[:]...)
		}
	}
	if err := vfs.WriteFileAtomic(fsys, name, kept); err != nil {
		return nil, err
	}
	j.size.Store(int64(len(kept)))
	j.file, err = fsys.OpenReadWrite(name)
	return j, err
}

func parseCopyIDs(data []byte) map[copyID]bool {
	ids := map[copyID]bool{}
	for id := range slices.Chunk(data, sha256.Size) {
		if len(id) == sha256.Size {
			ids[copyID(id)] = true
		}
	}
	return ids
}

func (j *copyJournal) idOf(f manifest.File) copyID {
	return sha256.Sum256([]byte(j.url + "/" + pack.ObjectOf(f).Name))
}

// has reports whether f was verified before the journal was opened.
func (j *copyJournal) has(f manifest.File) bool { return j.earlier[j.idOf(f)] }

// add notes durably that the target has an intact copy of f.
func (j *copyJournal) add(f manifest.File) error {
	id := j.idOf(f)
	end := j.size.Add(sha256.Size)
	if _, err := j.file.WriteAt(id[:], end-sha256.Size); err != nil {
		return err
	}
	return j.file.Sync()
}

func (j *copyJournal) Close() error { return j.file.Close() }

func removeCopyJournal(fsys vfs.FS, dir string) error {
	if err := fsys.Remove(path.Join(dir, copiesFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
