package raftstore

import (
	"fmt"
	"path"
	"slices"
	"sort"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

const (
	// keepNewest is how many of the newest checkpoints are kept in any case.
	keepNewest = 3
	// keepSteps spaces out the older checkpoints: the log's bytes are divided into this many equal steps, and one
	// checkpoint is kept per step.
	keepSteps = 32
	// keepNewestLarge replaces keepNewest for large checkpoints. Retention may be about to start the log at the second
	// newest.
	keepNewestLarge = 2
	// entryOverhead is roughly what an entry takes on disk besides its payload.
	entryOverhead = 48
)

// checkpoints is the set of checkpoint files. changeMu is held while files are written or removed. mu guards
// the list and is never held during I/O.
type checkpoints struct {
	fs     vfs.FS
	dir    string
	logger hclog.Logger
	// pieceBytes is Options.CheckpointPieceBytes.
	pieceBytes int
	drafts     atomic.Uint64 // numbers the temporary files
	// onLoss is called when the checkpoint at the log's start is discarded. It may be nil, and must not block.
	onLoss func()
	// isReplacing is set while PutCheckpoint replaces the unreadable files that checkpoints.keep has left in place. The
	// store stays blocked meanwhile.
	isReplacing atomic.Bool

	changeMu sync.Mutex
	mu       sync.Mutex
	list     []*checkpoint // ascending by index
	base     uint64        // index of the checkpoint at which the log starts; 0: none
	bad      []string      // files that did not verify and still exist
	misnamed []string      // valid files with a wrong name, until an Open has the disk space to rename them
}

func (c *checkpoints) isLarge(h *checkpoint) bool { return int64(h.stateLen) > int64(c.pieceBytes) }

// LogBytes estimates the disk space of that many entries, given the sum of their payloads.
func LogBytes(entries, payload uint64) uint64 { return entries*entryOverhead + payload }

// openCheckpoints reads the headers of all checkpoints, and the newest one completely. It leaves
// corrupt files where they are and does not use them.
func openCheckpoints(fsys vfs.FS, dir string, pieceBytes int, logger hclog.Logger) (*checkpoints, error) {
	c := &checkpoints{fs: fsys, dir: dir, pieceBytes: pieceBytes, logger: logger}
	if err := c.fixNames(); err != nil {
		return nil, err
	}
	names, err := fsys.List(dir)
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", dir, err)
	}
	byIndex := make(map[uint64]*checkpoint)
	for _, n := range names { // a checkpoint sorts before its copy
		if !isCheckpoint(n) {
			continue
		}
		h, err := c.readHeader(n)
		if err == nil && !h.hasName(n) {
			err = fmt.Errorf("the file's name does not match its header, which names checkpoint %s", h.id()) // it is corrupt, or a file with the correct name exists
		}
		if isInaccessible(err) {
			// A missing permission or descriptor is no corruption. If the file counted as bad, it would be removed.
			return nil, fmt.Errorf("read checkpoint: %w", err)
		}
		if err != nil {
			logger.Warn("checkpoint ignored", "file", n, "err", err)
			c.bad = append(c.bad, n)
			continue
		}
		if byIndex[h.index] == nil {
			byIndex[h.index] = h
			c.list = append(c.list, h)
		}
	}
	sort.Slice(c.list, func(i, j int) bool { return c.list[i].index < c.list[j].index })
	// The newest checkpoint decides how much of the log Open verifies, and may empty it, so its header is not enough.
	for len(c.list) > 0 {
		h := c.list[len(c.list)-1]
		_, err := c.configuration(h)
		if err == nil {
			break
		}
		if isInaccessible(err) {
			return nil, err
		}
		c.discard(h, err)
	}
	return c, nil
}

// hasName returns whether h, or its copy, belongs in a file with that name.
func (h *checkpoint) hasName(name string) bool {
	return strings.TrimSuffix(name, copySuffix) == h.fileName()
}

// fixNames corrects checkpoints with a wrong file name, for instance after two files were swapped. It skips a
// checkpoint that also has a valid file under the correct name. It opens all misnamed files before it writes the first,
// since two may have each other's name. A crash between two writes loses one checkpoint, but the one at the log's start
// has a copy.
func (c *checkpoints) fixNames() error {
	names, err := c.fs.List(c.dir)
	if err != nil {
		return fmt.Errorf("list %s: %w", c.dir, err)
	}
	// Both maps go by the correct name.
	files := make(map[string]*checkpointFile)
	oldNames := make(map[string]string)
	for _, n := range names {
		if !isCheckpoint(n) {
			continue
		}
		h, err := c.readHeader(n)
		if err != nil || h.hasName(n) {
			continue
		}
		if f, err := c.openValid(h, n); err == nil {
			defer f.Close()
			c.logger.Warn("checkpoint has a wrong name", "file", n, "is", h.id())
			files[h.fileName()] = f
			oldNames[h.fileName()] = n
		}
	}
	for n, f := range files {
		if c.verify(f.h, n) == nil {
			continue
		}
		switch err := c.copyTo(n, f); {
		case vfs.IsFull(err):
			// The misnamed file may be the only valid one, so checkpoints.keep must not remove it.
			c.misnamed = append(c.misnamed, oldNames[n])
		case err != nil:
			return fmt.Errorf("write checkpoint %s: %w", n, err)
		}
	}
	return nil
}

// forgetCorruption removes a name from the lists of corrupt and misnamed files, after the file was
// replaced or removed.
func (c *checkpoints) forgetCorruption(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	is := func(n string) bool { return n == name }
	c.bad = slices.DeleteFunc(slices.Clone(c.bad), is)
	c.misnamed = slices.DeleteFunc(c.misnamed, is)
}

func (c *checkpoints) readHeader(name string) (*checkpoint, error) {
	f, err := c.fs.Open(path.Join(c.dir, name))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	h, err := readHeader(f)
	if err == nil {
		h.name = name
	}
	return h, err
}

// reconcile reconciles the set with the opened log, and removes the checkpoints below the log's start. It fails if the
// set and the log contradict each other.
func (c *checkpoints) reconcile(start commitlog.Start, last uint64, allowCorruption bool) error {
	newest := c.newest()
	if newest != nil && newest.index > last {
		return &CorruptError{Path: path.Join(c.dir, newest.name),
			Reason: fmt.Sprintf("it is at entry %d, but the log ends at %d", newest.index, last)}
	}
	isRestorable := start.Index == 0 || newest != nil && newest.index >= start.Index
	if !isRestorable && !allowCorruption {
		return &CorruptError{Path: c.dir,
			Reason: fmt.Sprintf("the log starts after entry %d, and no checkpoint from there on is readable", start.Index)}
	}
	if err := c.dropBelow(start.Index); err != nil {
		return err
	}
	if h := c.at(start.Index); h != nil {
		if err := c.repair(h, true); err != nil && !vfs.IsFull(err) {
			return err
		} // if the disk is full, retention repairs the checkpoint later
	}
	return nil
}

// at returns the checkpoint at an entry, or nil.
func (c *checkpoints) at(index uint64) *checkpoint {
	list, _ := c.current()
	for _, h := range list {
		if h.index == index {
			return h
		}
	}
	return nil
}

// current returns the list, which is immutable, and the index of the checkpoint at the log's start.
func (c *checkpoints) current() (list []*checkpoint, base uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.list, c.base
}

func (c *checkpoints) newest() *checkpoint {
	if list, _ := c.current(); len(list) > 0 {
		return list[len(list)-1]
	}
	return nil
}

// newestCovered returns the newest checkpoint whose records are all below the given position, which is the end of the
// offset index. It returns nil if there is none.
func (c *checkpoints) newestCovered(next record.Position) *checkpoint {
	list, _ := c.current()
	for i := len(list) - 1; i >= 0; i-- {
		if list[i].next <= next {
			return list[i]
		}
	}
	return nil
}

func (c *checkpoints) find(id string) *checkpoint {
	list, _ := c.current()
	for _, h := range list {
		if h.id() == id {
			return h
		}
	}
	return nil
}

// add adds a durable checkpoint to the set. The caller holds c.changeMu.
func (c *checkpoints) add(h *checkpoint) {
	c.forgetCorruption(h.name)
	c.mu.Lock()
	defer c.mu.Unlock()
	list := slices.DeleteFunc(slices.Clone(c.list), func(o *checkpoint) bool { return o.index == h.index })
	list = append(list, h)
	sort.Slice(list, func(i, j int) bool { return list[i].index < list[j].index })
	c.list = list
}

// writeCopy writes the second copy of a checkpoint. The caller holds c.changeMu.
func (c *checkpoints) writeCopy(h *checkpoint) error {
	if c.verify(h, h.copyName()) == nil {
		return nil
	}
	f, err := c.openValid(h, h.fileName())
	if err != nil {
		return fmt.Errorf("read checkpoint %s: %w", h.fileName(), err)
	}
	defer f.Close()
	if err := c.copyTo(h.copyName(), f); err != nil {
		return fmt.Errorf("write copy of checkpoint %s: %w", h.name, err)
	}
	return nil
}

// newestBelow returns the checkpoint at which the log can start next, or nil. That is the newest readable checkpoint
// in the entries (start, last] that covers only records below the lowest retained position.
// newestBelow discards checkpoints that turn out to be corrupt.
func (c *checkpoints) newestBelow(lowest record.Position, start, last uint64) *checkpoint {
	list, _ := c.current()
	for _, h := range slices.Backward(list) {
		if h.next > lowest || h.index <= start || h.index > last {
			continue
		}
		// Once the log starts at this checkpoint, the entries from which it could be computed again are gone.
		err := h.eitherFile(func(name string) error { return c.verify(h, name) })
		if err == nil {
			return h
		}
		c.discard(h, err)
	}
	return nil
}

// dropBelow removes the checkpoints below index, the new start of the log.
func (c *checkpoints) dropBelow(index uint64) error {
	return c.keep(index, func(list []*checkpoint) []*checkpoint {
		return slices.DeleteFunc(slices.Clone(list), func(h *checkpoint) bool { return h.index < index })
	})
}

// thin removes surplus checkpoints. It keeps the keepNewest newest ones, the oldest one, and between them one per step
// (see keepSteps). The step before a large checkpoint is at least twice its size, so those between take at most half
// as much space as the log.
func (c *checkpoints) thin() error {
	_, base := c.current()
	return c.keep(base, func(list []*checkpoint) []*checkpoint {
		if len(list) <= keepNewestLarge+1 {
			return list
		}
		step := (list[len(list)-1].bytes - list[0].bytes) / keepSteps
		kept := list[:1:1]
		for i, h := range list[1:] {
			prev := kept[len(kept)-1]
			newest := keepNewest
			isStep := h.bytes-prev.bytes >= max(step, 1)
			if c.isLarge(h) {
				newest = keepNewestLarge
				isStep = isStep && LogBytes(h.index-prev.index, h.bytes-prev.bytes) >= 2*uint64(h.size())
			}
			if isStep || i+1 >= len(list)-newest {
				kept = append(kept, h)
			}
		}
		return kept
	})
}

// keep reduces the set to the checkpoints that the choose function returns, and removes all other files. It syncs only
// the removal of an unreadable file. Such a file may come from an interrupted Install, and would empty the log if a
// power loss brought it back.
//
// If the log needs a checkpoint and none is readable, the unreadable files stay, since the read error may be transient.
// The store then accepts no entries, so no entry is lost if an installed checkpoint becomes readable again and empties
// the log.
func (c *checkpoints) keep(base uint64, choose func([]*checkpoint) []*checkpoint) error {
	c.mu.Lock()
	c.list = choose(c.list)
	c.base = base
	keepFiles := make(map[string]bool, 2*len(c.list))
	for _, n := range c.misnamed {
		keepFiles[n] = true
	}
	if len(c.list) == 0 && base > 0 {
		for _, n := range c.bad {
			keepFiles[n] = true
			keepFiles[n+copySuffix] = true
		}
	}
	for _, h := range c.list {
		keepFiles[h.name] = true
		if h.index == base {
			keepFiles[h.fileName()] = true
			keepFiles[h.copyName()] = true
		}
	}
	c.mu.Unlock()
	names, err := c.fs.List(c.dir)
	if err != nil {
		return fmt.Errorf("list %s: %w", c.dir, err)
	}
	for _, n := range names {
		if isCheckpoint(n) && !keepFiles[n] && !strings.HasSuffix(n, vfs.TempSuffix) {
			if err := c.fs.Remove(path.Join(c.dir, n)); err != nil {
				return fmt.Errorf("remove checkpoint %s: %w", n, err)
			}
			if slices.Contains(c.corrupted(), n) {
				if err := c.fs.SyncDir(c.dir); err != nil {
					return fmt.Errorf("sync %s: %w", c.dir, err)
				}
			}
			c.forgetCorruption(n)
		}
	}
	return nil
}
