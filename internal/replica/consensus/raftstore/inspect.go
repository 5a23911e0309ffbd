package raftstore

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

// The kinds of findings in the files of this package.
const (
	FindStable     commitlog.FindingKind = "raft state"
	FindCheckpoint commitlog.FindingKind = "checkpoint"
)

// Inspection shows the files of a store that no process has open, without changing them.
type Inspection struct {
	Log *commitlog.Inspection

	Term     uint64 // the current term of Raft
	VoteTerm uint64 // the newest term in which this node voted; 0: none
	Vote     string // the candidate that got that vote

	Checkpoints []CheckpointInfo // by index; a copy follows its original

	fs    vfs.FS
	dir   string
	files *checkpoints // only opens files; its list is empty
}

// CheckpointInfo describes a checkpoint file.
type CheckpointInfo struct {
	File        string
	Index, Term uint64
	Next        record.Position // position after the last record it covers
	LogBytes    uint64          // payload bytes since the beginning of the log
	ConfigIndex uint64
	Config      raft.Configuration
	Bytes       int64
	Reset       bool   // it was installed from a leader, and emptied the log
	Copy        bool   // the second copy of the checkpoint at which the log starts
	Damage      string // "": every byte verifies
	header      *checkpoint
}

// Inspect reads all files of the store in dir. From segments and offset files it reads only the headers. It passes each
// piece of corruption to the callback, and returns an error only if the disk cannot be read.
func Inspect(fsys vfs.FS, dir string, found func(commitlog.Finding)) (*Inspection, error) {
	n, err := inspect(fsys, dir, false, found)
	if err == nil {
		n.checkStart(found)
	}
	return n, err
}

// InspectNewest is Inspect without the checkpoints before the newest valid one, which can take long to read.
func InspectNewest(fsys vfs.FS, dir string, found func(commitlog.Finding)) (*Inspection, error) {
	return inspect(fsys, dir, true, found)
}

func inspect(fsys vfs.FS, dir string, onlyNewest bool, found func(commitlog.Finding)) (_ *Inspection, err error) {
	n := &Inspection{fs: fsys, dir: dir, files: &checkpoints{fs: fsys, dir: path.Join(dir, checkpointDir)}}
	if err := n.readStable(found); err != nil {
		return nil, err
	}
	if err := n.readCheckpoints(onlyNewest, found); err != nil {
		return nil, err
	}
	n.Log, err = commitlog.Inspect(fsys, path.Join(dir, logDir), found)
	if err != nil {
		return nil, err
	}
	return n, nil
}

// PrepareInspect reports whether dir has a vote or a log to inspect. A crash during the first Open can leave
// the vote without the log's directory, which PrepareInspect then creates.
func PrepareInspect(fsys vfs.FS, dir string) (exists bool, err error) {
	log := path.Join(dir, logDir)
	if _, err := fsys.Stat(log); !errors.Is(err, fs.ErrNotExist) {
		return true, err
	}
	if _, err := fsys.Stat(path.Join(dir, stableFile)); errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return true, fsys.MkdirAll(log)
}

// Close closes the files.
func (n *Inspection) Close() error { return n.Log.Close() }

// readStable reads both slots and checks that the space around them is empty.
func (n *Inspection) readStable(found func(commitlog.Finding)) error {
	p := path.Join(n.dir, stableFile)
	report := func(byteOffset int64, what string) {
		found(commitlog.Finding{Kind: FindStable, Path: p, Place: byteOffset, What: what})
	}
	b, err := vfs.ReadFile(n.fs, p)
	if errors.Is(err, fs.ErrNotExist) {
		err = checkMissingStable(n.fs, n.dir)
		if lost, ok := errors.AsType[*CorruptError](err); ok {
			report(0, lost.Reason)
			return nil
		}
		return err
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", p, err)
	}
	if len(b) < slotStride+slotBytes {
		report(0, fmt.Sprintf("%d bytes", len(b)))
		return nil
	}
	var newest uint64
	for slot := range uint64(2) {
		at := slot * slotStride
		seq, vals, err := decodeSlot(b[at : at+slotBytes])
		if err != nil || seq%2 != slot {
			report(int64(at), fmt.Sprintf("slot %d does not verify", slot))
			continue
		}
		if seq < newest {
			continue
		}
		newest = seq
		n.Term = decodeUint64(vals[keyCurrentTerm])
		n.VoteTerm = decodeUint64(vals[keyLastVoteTerm])
		n.Vote = string(vals[keyLastVoteCand])
	}
	for _, gap := range [][2]int{{slotBytes, slotStride}, {slotStride + slotBytes, len(b)}} {
		if i := slices.IndexFunc(b[gap[0]:gap[1]], func(c byte) bool { return c != 0 }); i >= 0 {
			report(int64(gap[0]+i), "there is data where only zeros belong")
		}
	}
	return nil
}

// readCheckpoints reads and verifies the checkpoint files.
func (n *Inspection) readCheckpoints(onlyNewest bool, found func(commitlog.Finding)) error {
	dir := path.Join(n.dir, checkpointDir)
	names, err := n.fs.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("list %s: %w", dir, err)
	}
	if onlyNewest {
		slices.Reverse(names)
	}
	for _, name := range names {
		if !isCheckpoint(name) {
			if !strings.HasSuffix(name, vfs.TempSuffix) {
				found(commitlog.Finding{Kind: commitlog.FindFile, Path: path.Join(dir, name), What: "not a checkpoint's name"})
			}
			continue
		}
		c, err := n.readCheckpoint(name)
		if _, isDiskError := errors.AsType[*fs.PathError](err); isDiskError {
			return fmt.Errorf("read %s: %w", path.Join(dir, name), err)
		}
		if err != nil {
			c.Damage = err.Error()
			found(commitlog.Finding{Kind: FindCheckpoint, Path: path.Join(dir, name), Index: c.Index, What: c.Damage})
		}
		n.Checkpoints = append(n.Checkpoints, c)
		if onlyNewest && err == nil {
			break
		}
	}
	slices.SortStableFunc(n.Checkpoints, func(a, b CheckpointInfo) int { return cmp.Compare(a.Index, b.Index) })
	return nil
}

// readCheckpoint verifies a file. With an error, it returns as much as is known.
func (n *Inspection) readCheckpoint(name string) (CheckpointInfo, error) {
	c := CheckpointInfo{File: name, Copy: strings.HasSuffix(name, copySuffix)}
	_, _ = fmt.Sscanf(name, "%d-%d", &c.Index, &c.Term)
	info, err := n.fs.Stat(path.Join(n.files.dir, name))
	if err != nil {
		return c, err
	}
	c.Bytes = info.Size
	h, err := n.files.readHeader(name)
	if err != nil {
		return c, err
	}
	c.header = h
	c.Index = h.index
	c.Term = h.term
	c.Next = h.next
	c.LogBytes = h.bytes
	c.ConfigIndex = h.configIndex
	c.Reset = h.reset
	if !h.hasName(name) {
		return c, fmt.Errorf("the file's name does not match its header, which names checkpoint %s", h.id())
	}
	f, err := n.files.openFile(h, name)
	if err != nil {
		return c, err
	}
	defer f.Close()
	c.Config, err = f.verifyBody()
	return c, err
}

// checkStart checks that the log's start has a checkpoint and its copy, and that they match.
func (n *Inspection) checkStart(found func(commitlog.Finding)) {
	start := n.Log.Start
	if start.Index == 0 {
		return
	}
	var atStart []CheckpointInfo
	for _, c := range n.Checkpoints {
		if c.Index == start.Index {
			atStart = append(atStart, c)
		}
	}
	dir := path.Join(n.dir, checkpointDir)
	report := func(what string) {
		found(commitlog.Finding{Kind: FindCheckpoint, Path: dir, Index: start.Index, What: what})
	}
	switch {
	case len(atStart) == 0:
		report(fmt.Sprintf("the log starts after entry %d, but that entry has no checkpoint: no other node can be brought up from this one", start.Index))
		return
	case len(atStart) == 1:
		report(fmt.Sprintf("the log starts after entry %d, and the checkpoint of that entry has no second copy", start.Index))
	}
	for _, c := range atStart {
		if c.Damage == "" && (c.Term != start.Term || c.Next != record.Position(start.Offset)) {
			report(fmt.Sprintf("%s is of term %d and position %d, but the log starts after term %d at position %d", c.File, c.Term, c.Next, start.Term, start.Offset))
		}
	}
}

// ReadState passes the state in an intact checkpoint to the callback.
func (n *Inspection) ReadState(c *CheckpointInfo, read func(io.Reader) error) error {
	state, err := n.files.openState(c.header, c.File)
	if err == nil {
		err = errors.Join(read(state), state.Close())
	}
	if err != nil {
		return fmt.Errorf("checkpoint %s: %w", c.File, err)
	}
	return nil
}

// Base returns an intact checkpoint at the log's start, or nil.
func (n *Inspection) Base() *CheckpointInfo { return n.AtOrBefore(n.Log.Start.Index) }

// AtOrBefore returns the newest intact checkpoint at or below the entry index, but not below
// the log's start. It returns nil if there is none.
func (n *Inspection) AtOrBefore(index uint64) *CheckpointInfo {
	for i := len(n.Checkpoints) - 1; i >= 0; i-- {
		if c := &n.Checkpoints[i]; c.Damage == "" && c.Index <= index && c.Index >= n.Log.Start.Index {
			return c
		}
	}
	return nil
}
