package bootstrap

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"sync"
	"uuid"

	"github.com/logd-io/logd/internal/base/files"
	"github.com/logd-io/logd/pkg/vfs"
)

// Promise binds a node to one cluster and its first configuration.
type Promise struct {
	Cluster   string   `json:"cluster"`   // canonical uuid
	Initiator string   `json:"initiator"` // the only node that may bootstrap: Servers[0]
	Servers   []string `json:"servers"`   // node ids, ascending
}

// Equal reports whether two promises are the same.
func (p Promise) Equal(q Promise) bool {
	return p.Cluster == q.Cluster && p.Initiator == q.Initiator && slices.Equal(p.Servers, q.Servers)
}

func (p Promise) String() string {
	return fmt.Sprintf("cluster %s of %s, initiated by %s", p.Cluster, strings.Join(p.Servers, ", "), p.Initiator)
}

// check returns an *InvalidError if the promise is malformed.
func (p Promise) check() error {
	if id, err := uuid.Parse(p.Cluster); err != nil || id.String() != p.Cluster {
		return &InvalidError{fmt.Sprintf("cluster %q is not a canonical uuid", p.Cluster)}
	}
	if len(p.Servers) == 0 {
		return &InvalidError{"no servers"}
	}
	for i, id := range p.Servers {
		if id == "" || i > 0 && p.Servers[i-1] >= id {
			return &InvalidError{fmt.Sprintf("servers %q are not distinct ids in ascending order", p.Servers)}
		}
	}
	if p.Initiator != p.Servers[0] {
		return &InvalidError{fmt.Sprintf("initiator %q is not the smallest of %q", p.Initiator, p.Servers)}
	}
	return nil
}

// fileName is the file of the promise in the data directory. It has a line of JSON, and then a
// line with the CRC-32C of the first one in hex.
const fileName = "promise"

// maxFileBytes is the largest file that is read.
const maxFileBytes = 1 << 20

// Store keeps a node's promise on disk. It is safe for concurrent use.
type Store struct {
	fs   vfs.FS
	dir  string
	name string

	mu sync.Mutex
	// promise is this node's promise. It binds even after a failed write, which may have reached the disk. Guarded by
	// mu; the value is immutable.
	promise *Promise
	durable bool // promise is known to be on disk; guarded by mu
}

// Open reads the promise in dir, if there is one. It returns a *CorruptError if the file is
// corrupt.
func Open(fsys vfs.FS, dir string) (*Store, error) {
	s := &Store{fs: fsys, dir: dir, name: path.Join(dir, fileName)}
	info, err := fsys.Stat(s.name)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err != nil {
		return nil, fmt.Errorf("open promise %s: %w", s.name, err)
	}
	if info.Size > maxFileBytes {
		return nil, &CorruptError{Path: s.name, Reason: fmt.Sprintf("%d bytes", info.Size)}
	}
	data, err := vfs.ReadFile(fsys, s.name)
	if err != nil {
		return nil, fmt.Errorf("open promise %s: %w", s.name, err)
	}
	p, reason := decode(data)
	if reason != "" {
		return nil, &CorruptError{Path: s.name, Reason: reason}
	}
	// The process that wrote the file may have been killed before the directory was synced. Sync
	// it now, since this node will repeat its promise to others.
	if err := fsys.SyncDir(dir); err != nil {
		return nil, fmt.Errorf("open promise %s: %w", s.name, err)
	}
	s.promise, s.durable = &p, true
	return s, nil
}

// Discard durably removes a corrupt promise. Only a node that is bound to a cluster may do
// without its promise.
func Discard(fsys vfs.FS, dir string) (*Store, error) {
	s := &Store{fs: fsys, dir: dir, name: path.Join(dir, fileName)}
	return s, s.Forget()
}

// Promised returns the promise that this node has made, if it is durable.
func (s *Store) Promised() (Promise, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	// Run asks others for the promise that it gets here. A crash must not make this node forget it afterwards (F1).
	if s.promise == nil || !s.durable {
		return Promise{}, false
	}
	return *s.promise, true
}

// Make makes the promise durable. Repeating the same promise is harmless. Once one is made,
// Make refuses all others with a *PromisedError.
func (s *Store) Make(p Promise) error {
	if err := p.check(); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.promise != nil {
		if !s.promise.Equal(p) {
			return &PromisedError{To: *s.promise}
		}
		if s.durable {
			return nil
		}
	}
	p.Servers = slices.Clone(p.Servers)
	data, err := files.SealJSON(p)
	if err != nil {
		return fmt.Errorf("encode promise: %w", err)
	}
	// Bind before the write. A failed write may have reached the disk, so no other promise may follow it (F1).
	s.promise, s.durable = &p, false
	if err := vfs.WriteFileAtomic(s.fs, s.name, data); err != nil {
		return fmt.Errorf("write promise: %w", err)
	}
	s.durable = true
	return nil
}

// Forget durably removes the promise. Only an operator may do that, on a stopped node without
// Raft state whose cluster never began: if the initiator has bootstrapped, or still may, a second
// cluster becomes possible. Without a promise, Forget returns ErrNoPromise.
func (s *Store) Forget() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	err := s.fs.Remove(s.name)
	if errors.Is(err, fs.ErrNotExist) {
		return ErrNoPromise
	}
	if err == nil {
		err = s.fs.SyncDir(s.dir)
	}
	if err != nil {
		return fmt.Errorf("forget promise: %w", err)
	}
	s.promise, s.durable = nil, false
	return nil
}

// decode returns the promise, or the reason why data is not a valid promise.
func decode(data []byte) (p Promise, reason string) {
	if err := files.UnsealJSON(data, &p); err != nil {
		return Promise{}, err.Error()
	}
	if err := p.check(); err != nil {
		return Promise{}, err.Error()
	}
	return p, ""
}
