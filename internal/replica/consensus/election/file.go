package election

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"iter"
	"path"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/pkg/vfs"
)

// The file of the Frontiers has two slots. All writes between two syncs go to the same slot, so that a crash
// leaves the other slot intact.
//
//	slot   magic "LOGDACK1" | crc32c u32 of what follows | length u32 | sequence u64
//	       | frontiers in wire form, length bytes
//
// A slot that does not verify is skipped. The file is a safety net: a node without it learns the frontiers from
// its peers.
const (
	fileName    = "acknowledged"
	fileMagic   = "LOGDACK1"
	slotBytes   = 16 << 10 // space for maxNodes ids of the greatest length
	headerBytes = 24

	// writePause is the shortest time between two writes of the file, and syncPause between two syncs. A
	// crash of the process loses no written frontier. A power loss loses those of the last second.
	writePause = 100 * time.Millisecond
	syncPause  = time.Second
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// file writes the frontiers to their file. Safe for concurrent use.
type file struct {
	fs   vfs.FS
	path string

	lock   chan struct{} // capacity 1: a lock for the fields below
	file   vfs.File      // nil until the first write
	seq    uint64        // the sequence number of the newest synced slot; writes go to the other one
	dirty  bool          // written and not synced
	torn   bool          // the last write failed, so its slot may not verify
	synced bool          // the last write succeeded, and so did its sync
}

func newFile(fsys vfs.FS, dir string, seq uint64) *file {
	return &file{fs: fsys, path: path.Join(dir, fileName), seq: seq, lock: make(chan struct{}, 1)}
}

// readFile returns the frontiers in dir, none if there is no file, and the sequence of the
// newest slot.
func readFile(fsys vfs.FS, dir string) (frontiers map[string]raftstore.EntryID, seq uint64, err error) {
	b, err := vfs.ReadFile(fsys, path.Join(dir, fileName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, 0, nil
	}
	if err != nil {
		return nil, 0, fmt.Errorf("read %s: %w", fileName, err)
	}
	err = fmt.Errorf("%s: no slot verifies", fileName)
	for slot := range slots(b) {
		if m, s, ok := decodeSlot(slot); ok && s >= seq {
			frontiers = m
			seq = s
			err = nil
		}
	}
	return frontiers, seq, err
}

func slots(file []byte) iter.Seq[[]byte] {
	return slices.Chunk(file[:min(len(file), 2*slotBytes)], slotBytes)
}

func decodeSlot(slot []byte) (frontiers map[string]raftstore.EntryID, seq uint64, ok bool) {
	if len(slot) < headerBytes || string(slot[:8]) != fileMagic {
		return nil, 0, false
	}
	end := headerBytes + uint64(binary.LittleEndian.Uint32(slot[12:]))
	if end > uint64(len(slot)) || binary.LittleEndian.Uint32(slot[8:]) != crc32.Checksum(slot[12:end], castagnoli) {
		return nil, 0, false
	}
	frontiers, err := Decode(slot[headerBytes:end])
	return frontiers, binary.LittleEndian.Uint64(slot[16:]), err == nil
}

// VerifyFile returns the path of the frontiers' file in dir, and an error if it cannot be read or a slot that was written
// does not verify.
func VerifyFile(fsys vfs.FS, dir string) (name string, _ error) {
	name = path.Join(dir, fileName)
	b, err := vfs.ReadFile(fsys, name)
	if err != nil {
		return name, err
	}
	if len(b) < 2*slotBytes {
		return name, fmt.Errorf("it has %d bytes instead of %d", len(b), 2*slotBytes)
	}
	for slot := range slots(b) {
		if _, _, ok := decodeSlot(slot); !ok && [headerBytes]byte(slot) != [headerBytes]byte{} {
			return name, errors.New("one of its two slots does not verify")
		}
	}
	return name, nil
}

// write stores the result of the frontiers function, which is in wire form, in the slot for sequence w.seq+1. It calls
// the function under the lock, so that the newest write has the newest frontiers. It returns true if this is the first
// write since the last sync.
func (w *file) write(frontiers func() []byte) (first bool, err error) {
	w.lock <- struct{}{}
	defer func() { <-w.lock }()
	first = !w.dirty
	return first, w.put(frontiers())
}

// put writes one slot. The caller holds w.lock.
func (w *file) put(frontiers []byte) (err error) {
	w.synced = false
	if w.file == nil {
		w.file, err = w.open()
		if err != nil {
			return err
		}
	}
	b := append(make([]byte, 0, headerBytes+len(frontiers)), fileMagic...)
	b = append(b, 0, 0, 0, 0)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(frontiers)))
	b = binary.LittleEndian.AppendUint64(b, w.seq+1)
	b = append(b, frontiers...)
	binary.LittleEndian.PutUint32(b[8:], crc32.Checksum(b[12:], castagnoli))
	if len(b) > slotBytes {
		return fmt.Errorf("write %s: %d bytes exceed the limit of %d", w.path, len(b), slotBytes)
	}
	_, err = w.file.WriteAt(b, int64((w.seq+1)%2)*slotBytes)
	w.torn = err != nil
	if w.torn {
		return fmt.Errorf("write %s: %w", w.path, err)
	}
	w.dirty = true
	return nil
}

// open opens the file, and makes it in its full size if it is missing or too short. It syncs the newest slot,
// which a killed process may not have done.
func (w *file) open() (vfs.File, error) {
	info, err := w.fs.Stat(w.path)
	if errors.Is(err, fs.ErrNotExist) || err == nil && info.Size < 2*slotBytes {
		err = vfs.WriteFileAtomic(w.fs, w.path, make([]byte, 2*slotBytes))
	}
	if err != nil {
		return nil, fmt.Errorf("make %s: %w", w.path, err)
	}
	if _, seq, err := readFile(w.fs, path.Dir(w.path)); err == nil {
		w.seq = seq // the read in Open may have failed
	}
	f, err := w.fs.OpenReadWrite(w.path)
	if err != nil {
		return nil, err
	}
	if err := f.Sync(); err != nil {
		return nil, errors.Join(fmt.Errorf("sync %s: %w", w.path, err), f.Close())
	}
	return f, nil
}

// sync makes the written frontiers durable.
func (w *file) sync() error {
	w.lock <- struct{}{}
	defer func() { <-w.lock }()
	if !w.dirty {
		return nil
	}
	w.dirty = false // do not retry a failed sync: a later success would not prove that the data is durable
	if err := w.file.Sync(); err != nil {
		return fmt.Errorf("sync %s: %w", w.path, err)
	}
	// After a torn write, the other slot is the only valid one, and must not be written next.
	if !w.torn {
		w.seq++
		w.synced = true
	}
	return nil
}

// isSynced reports whether the last write is durable.
func (w *file) isSynced() bool {
	w.lock <- struct{}{}
	defer func() { <-w.lock }()
	return w.synced
}

// close closes the file. A write opens it again.
func (w *file) close() error {
	w.lock <- struct{}{}
	defer func() { <-w.lock }()
	if w.file == nil {
		return nil
	}
	file := w.file
	w.file = nil
	return file.Close()
}

// Replaced records durably that this node's entries after lastKept no longer count as acknowledged. Call it before a
// leader's entries replace them. newest is the newest entry of this node's log, and term is Raft's term. If the write
// fails and the node then crashes, the node may wait for the replaced entries until all voters are up.
func (a *Frontiers) Replaced(newest raftstore.EntryID, term uint64, lastKept raftstore.EntryID) {
	if IsOlder(newest, a.Of(a.self)) {
		return // the frontier lies beyond this log, so its entry is not being replaced and still counts
	}
	a.replace(term, lastKept)
	a.store()
}

// store makes the frontiers durable now. After a failure, Persist retries.
func (a *Frontiers) store() {
	_, err := a.file.write(a.encodeForFile)
	if err = errors.Join(err, a.file.sync()); err != nil {
		a.logger.Warn("this node cannot store how far its log has reached", "err", err)
		wait.Wake(a.changed)
	}
}

// Persist writes the frontiers to their file as they rise, until stop is closed. While the disk refuses the
// file, the frontiers stay in memory and the write is tried again.
func (a *Frontiers) Persist(stop <-chan struct{}) {
	w := a.file
	failing := false // from a failure until a later write is durable
	retryOnError := func(err error) {
		if err == nil {
			return
		}
		if !failing {
			a.logger.Warn("this node cannot store which entries the nodes have acknowledged", "err", err)
		}
		failing = true
		wait.Wake(a.changed)
	}
	sync := time.NewTimer(syncPause)
	sync.Stop()
	defer sync.Stop()
	for running := true; running; {
		select {
		case <-a.changed:
			first, err := w.write(a.encodeForFile)
			if first {
				sync.Reset(syncPause)
			}
			retryOnError(err)
			running = wait.SleepUnless(writePause, stop)
		case <-sync.C:
			retryOnError(w.sync())
			failing = failing && !w.isSynced()
		case <-stop:
			running = false
		}
	}
	select {
	case <-a.changed:
		_, err := w.write(a.encodeForFile)
		retryOnError(err)
	default:
	}
	retryOnError(errors.Join(w.sync(), w.close()))
}
