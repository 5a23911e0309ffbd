package raftstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"maps"
	"path"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/pkg/vfs"
)

// The file with Raft's three small values has two slots, which are written in turn. So the slot
// that is not being written is always valid.
//
//	byte 0     slot 0, 512 bytes
//	byte 4096  slot 1, 512 bytes
//	slot   magic u32 | crc32c u32 of what follows | sequence u64 | pairs u8
//	       | pairs × {key length u8, key, value length u8, value} | zeros
//
// A slot is one sector, which a disk writes completely or not at all. A slot that does not verify
// is therefore corrupt, not half written, and is refused: to use the older slot instead could
// forget a vote.
const (
	slotBytes  = 512
	slotStride = 4096
	stableSize = 2 * slotStride
	slotMagic  = 0x31545352 // "RST1"
)

// The keys of hashicorp/raft.
const (
	keyCurrentTerm  = "CurrentTerm"
	keyLastVoteTerm = "LastVoteTerm"
	keyLastVoteCand = "LastVoteCand"
)

// errKeyNotFound has the text that Raft compares with.
var errKeyNotFound = errors.New("not found")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// stable implements raft.StableStore. mu guards all fields except the atomic pointer.
type stable struct {
	mu   sync.Mutex
	file vfs.File
	path string
	seq  uint64            // sequence of the newest slot, which is slot seq%2
	vals map[string][]byte // the values in the newest valid slot
	bad  error             // set if the newest slot cannot be known

	view atomic.Pointer[stableView] // a copy for readers that must not wait for the disk
}

// stableView is the part of stable that can be read without mu.
type stableView struct {
	term uint64
	bad  error
}

// publishView updates s.view after a change of s.vals or s.bad. The caller holds mu.
func (s *stable) publishView() {
	s.view.Store(&stableView{term: decodeUint64(s.vals[keyCurrentTerm]), bad: s.bad})
}

// checkMissingStable returns a *CorruptError if dir, which has no file with Raft's term and vote, has a log. Open
// makes that file before the log. A node that has forgotten its vote could vote twice.
func checkMissingStable(fsys vfs.FS, dir string) error {
	_, err := fsys.Stat(path.Join(dir, logDir))
	switch {
	case err == nil:
		return &CorruptError{Path: path.Join(dir, stableFile), Reason: "missing, but there is a log"}
	case errors.Is(err, fs.ErrNotExist):
		return nil
	}
	return err
}

// openStable opens the file in dir, or creates it if dir has no log yet. If allowCorruption is set, it also accepts a lost
// file or an invalid slot, which stable.replace can repair.
func openStable(fsys vfs.FS, dir string, allowCorruption bool) (_ *stable, err error) {
	name := path.Join(dir, stableFile)
	s := &stable{path: name, vals: make(map[string][]byte)}
	_, err = fsys.Stat(name)
	if errors.Is(err, fs.ErrNotExist) {
		err = checkMissingStable(fsys, dir)
		if lost, ok := errors.AsType[*CorruptError](err); ok && allowCorruption {
			s.bad = lost
			s.publishView()
			return s, nil
		}
		if err != nil {
			return nil, err
		}
		b := make([]byte, stableSize)
		copy(b, encodeSlot(0, nil))
		copy(b[slotStride:], encodeSlot(1, nil))
		err = vfs.WriteFileAtomic(fsys, name, b)
	}
	if err != nil {
		return nil, fmt.Errorf("find or create %s: %w", name, err)
	}
	s.file, err = fsys.OpenReadWrite(name)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", name, err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.file.Close())
		}
	}()
	for slot := range uint64(2) {
		b := make([]byte, slotBytes)
		if n, err := s.file.ReadAt(b, int64(slot)*slotStride); n < len(b) {
			if !allowCorruption {
				return nil, &CorruptError{Path: name, Reason: fmt.Sprintf("slot %d: %v", slot, err)}
			}
			b = nil
		}
		seq, vals, err := decodeSlot(b)
		if err != nil || seq%2 != slot {
			// This slot may have been the newer one. Going on with the other could let the node vote twice in a term.
			s.bad = &CorruptError{Path: name, Reason: fmt.Sprintf("slot %d does not verify", slot)}
			if !allowCorruption {
				return nil, s.bad
			}
			continue
		}
		if seq >= s.seq {
			s.seq, s.vals = seq, vals
		}
	}
	s.publishView()
	if s.bad != nil {
		return s, nil
	}
	// If the last process was killed, the newest slot may be only in the page cache, even marked
	// clean by a failed sync. Raft may repeat the vote in it without a write, so write it again.
	return s, s.write(s.seq, s.vals)
}

// write writes vals durably into the slot for seq.
func (s *stable) write(seq uint64, vals map[string][]byte) error {
	if _, err := s.file.WriteAt(encodeSlot(seq, vals), int64(seq%2)*slotStride); err != nil {
		return fmt.Errorf("write %s: %w", s.path, err)
	}
	if err := s.file.Sync(); err != nil {
		return fmt.Errorf("sync %s: %w", s.path, err)
	}
	return nil
}

func encodeSlot(seq uint64, vals map[string][]byte) []byte {
	b := binary.LittleEndian.AppendUint32(nil, slotMagic)
	b = append(b, 0, 0, 0, 0)
	b = binary.LittleEndian.AppendUint64(b, seq)
	b = append(b, byte(len(vals)))
	for _, k := range slices.Sorted(maps.Keys(vals)) {
		b = append(append(b, byte(len(k))), k...)
		b = append(append(b, byte(len(vals[k]))), vals[k]...)
	}
	if len(b) > slotBytes {
		return nil
	}
	b = append(b, make([]byte, slotBytes-len(b))...)
	binary.LittleEndian.PutUint32(b[4:], crc32.Checksum(b[8:], castagnoli))
	return b
}

var errSlot = errors.New("slot does not verify")

func decodeSlot(b []byte) (seq uint64, vals map[string][]byte, err error) {
	if len(b) != slotBytes || binary.LittleEndian.Uint32(b) != slotMagic ||
		binary.LittleEndian.Uint32(b[4:]) != crc32.Checksum(b[8:], castagnoli) {
		return 0, nil, errSlot
	}
	seq = binary.LittleEndian.Uint64(b[8:])
	vals = make(map[string][]byte)
	rest := b[17:]
	field := func() []byte {
		if len(rest) == 0 || int(rest[0]) > len(rest)-1 {
			err = errSlot
			return nil
		}
		n := 1 + int(rest[0]) // as an int, since the length may be 255
		f := rest[1:n]
		rest = rest[n:]
		return f
	}
	for range b[16] {
		k := field()
		v := field()
		vals[string(k)] = bytes.Clone(v)
	}
	return seq, vals, err
}

// set stores a value durably. It writes nothing if the value is the same: NewRaft stores the term
// that it has just read.
func (s *stable) set(key string, val []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if old, ok := s.vals[key]; ok && bytes.Equal(old, val) {
		return nil
	}
	if len(key) > 255 || len(val) > 255 {
		return fmt.Errorf("store %s: %d bytes is too long", key, len(val))
	}
	vals := maps.Clone(s.vals)
	vals[key] = bytes.Clone(val)
	if encodeSlot(s.seq+1, vals) == nil {
		return fmt.Errorf("store %s: the values together are too long", key)
	}
	if err := s.write(s.seq+1, vals); err != nil {
		return err
	}
	// Memory follows the disk, so no reader sees a term or a vote that a crash could undo.
	s.seq++
	s.vals = vals
	s.publishView()
	return nil
}

func (s *stable) get(key string) ([]byte, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v, ok := s.vals[key]
	return bytes.Clone(v), ok
}

func (s *stable) uint64(key string) uint64 {
	v, _ := s.get(key)
	return decodeUint64(v)
}

// decodeUint64 returns the number in a stored value, or 0 unless the value has 8 bytes.
func decodeUint64(v []byte) uint64 {
	if len(v) == 8 {
		return binary.BigEndian.Uint64(v)
	}
	return 0
}

func (s *stable) term() uint64 { return s.uint64(keyCurrentTerm) }

func (s *stable) hasVoted() bool {
	if s.corruption() != nil {
		return true // the node may have voted
	}
	_, ok := s.get(keyLastVoteCand)
	return ok || s.uint64(keyLastVoteTerm) != 0
}

// hasValues returns whether Raft has stored anything that must not be forgotten.
func (s *stable) hasValues() bool { return s.term() > 0 || s.hasVoted() }

// scrub verifies both slots on disk. It writes a corrupt slot again, since the values are in
// memory.
func (s *stable) scrub(logger hclog.Logger) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.bad != nil {
		// The values in memory may be the older slot's. Writing them would hide that a vote is lost.
		return nil
	}
	for slot := range uint64(2) {
		b := make([]byte, slotBytes)
		n, err := s.file.ReadAt(b, int64(slot)*slotStride)
		if n == len(b) {
			seq, _, bad := decodeSlot(b)
			isCurrent := (seq == s.seq || seq+1 == s.seq) && seq%2 == slot
			if bad == nil && isCurrent {
				continue
			}
		} else if err != nil && !errors.Is(err, io.EOF) {
			return fmt.Errorf("read %s: %w", s.path, err)
		}
		logger.Warn("a slot with the term and vote was corrupt; writing it again", "file", s.path, "slot", slot)
		seq := s.seq
		if seq%2 != slot {
			seq-- // the older slot, but with the newer values: it is never read while the other one is valid
		}
		if err := s.write(seq, s.vals); err != nil {
			return err
		}
	}
	return nil
}

// corruption returns why Raft must not use the file, or nil.
func (s *stable) corruption() error { return s.view.Load().bad }

// highestKnownTerm returns the highest term in the valid part of the file.
func (s *stable) highestKnownTerm() uint64 { return max(s.term(), s.uint64(keyLastVoteTerm)) }

// replace writes a new file with a term and no vote.
func (s *stable) replace(fsys vfs.FS, term uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	vals := map[string][]byte{keyCurrentTerm: binary.BigEndian.AppendUint64(nil, term)}
	b := make([]byte, stableSize)
	copy(b, encodeSlot(2, vals))
	copy(b[slotStride:], encodeSlot(1, vals))
	if err := vfs.WriteFileAtomic(fsys, s.path, b); err != nil {
		return fmt.Errorf("replace %s: %w", s.path, err)
	}
	f, err := fsys.OpenReadWrite(s.path)
	if err != nil {
		return fmt.Errorf("open %s: %w", s.path, err)
	}
	if s.file != nil {
		if err := s.file.Close(); err != nil {
			return errors.Join(fmt.Errorf("close %s: %w", s.path, err), f.Close())
		}
	}
	s.file = f
	s.seq = 2
	s.vals = vals
	s.bad = nil
	s.publishView()
	return nil
}

func (s *stable) close() error {
	if s.file == nil {
		return nil
	}
	return s.file.Close()
}

// enterStable is like s.enter, for calls that need the term and the vote. It also ends the goroutine if they cannot be
// read.
func (s *Store) enterStable() {
	s.enter()
	if bad := s.stable.corruption(); bad != nil {
		defer s.leave()
		s.Fail(&DamageError{Err: bad})
	}
}

// Set implements raft.StableStore. The value is durable when Set returns.
func (s *Store) Set(key, val []byte) error {
	s.enterStable()
	defer s.leave()
	if err := s.stable.set(string(key), val); err != nil {
		s.Fail(err)
	}
	if s.dead.Load() { // the write hung, and the node has failed: it must not cast the vote
		runtime.Goexit()
	}
	return nil
}

// Get implements raft.StableStore. For a missing key, the text of the error is "not found".
func (s *Store) Get(key []byte) ([]byte, error) {
	s.enterStable()
	defer s.leave()
	v, ok := s.stable.get(string(key))
	if !ok {
		return nil, errKeyNotFound
	}
	return v, nil
}

// SetUint64 implements raft.StableStore.
func (s *Store) SetUint64(key []byte, val uint64) error {
	return s.Set(key, binary.BigEndian.AppendUint64(nil, val))
}

// SetTerm stores Raft's term durably. It is for a store on which Raft does not run.
func (s *Store) SetTerm(term uint64) error { return SetTerm(s, term) }

// SetTerm is like [Store.SetTerm], for a wrapper of a store.
func SetTerm(s raft.StableStore, term uint64) error { return s.SetUint64([]byte(keyCurrentTerm), term) }

// GetUint64 implements raft.StableStore.
func (s *Store) GetUint64(key []byte) (uint64, error) {
	s.enterStable()
	defer s.leave()
	v, ok := s.stable.get(string(key))
	if !ok {
		return 0, errKeyNotFound
	}
	if len(v) != 8 {
		s.Fail(&CorruptError{Path: s.stable.path, Reason: fmt.Sprintf("%s has %d bytes", key, len(v))})
	}
	return binary.BigEndian.Uint64(v), nil
}
