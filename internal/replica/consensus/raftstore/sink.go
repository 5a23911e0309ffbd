package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"path"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/vfs"
)

// Checkpoint describes the state at one entry.
type Checkpoint struct {
	Index, Term uint64
	Next        record.Position // the position after its last record
	Bytes       uint64          // the payload bytes of the log up to there
	Config      raft.Configuration
	ConfigIndex uint64
}

// Sink is a checkpoint that is being written to a temporary file. It has no effect until Close, Install,
// PutCheckpoint or MoveStart publishes it. Its owner must call Close or Discard in the end.
type Sink struct {
	Checkpoint

	s         *Store
	file      *draft
	withSpace func(write func() error) error // nil: a full disk fails the write
	configLen int64
	stateLen  int64
	crc       uint32
	published *checkpoint
	err       error // why the sink cannot be published
}

var errSinkEnded = errors.New("the checkpoint is already published or discarded")

// NewSink begins a checkpoint. Unless withSpace is nil, the sink takes the spare segment's space on a full disk, and
// passes each write to withSpace, which may free more and repeat it.
func (s *Store) NewSink(c Checkpoint, withSpace func(write func() error) error) *Sink {
	config := raft.EncodeConfiguration(c.Config)
	k := &Sink{Checkpoint: c, s: s, withSpace: withSpace, configLen: int64(len(config)), crc: crc32.Checksum(config, castagnoli)}
	k.file = s.checkpoints.newDraft(k.header().name, config)
	return k
}

func (k *Sink) header() *checkpoint {
	h := &checkpoint{index: k.Index, term: k.Term, next: k.Next, bytes: k.Bytes, configIndex: k.ConfigIndex,
		configLen: uint32(k.configLen), stateLen: uint32(k.stateLen), bodyCRC: k.crc}
	h.name = h.fileName()
	return h
}

// Cover sets Next and Bytes.
func (k *Sink) Cover(next record.Position, bytes uint64) { k.Next, k.Bytes = next, bytes }

// ID implements raft.SnapshotSink.
func (k *Sink) ID() string { return k.header().id() }

// Size returns how many bytes of state were written.
func (k *Sink) Size() int64 { return k.stateLen }

// Write appends to the state. A full disk is an error, after which the sink cannot be published. Any other failure of
// the disk is fatal.
func (k *Sink) Write(p []byte) (done int, _ error) {
	k.s.enter()
	defer k.s.leave()
	write := func() error {
		n, err := k.file.Write(p[done:])
		done += n
		return k.s.failUnlessFull(err)
	}
	switch {
	case k.err != nil:
	case k.stateLen+int64(len(p)) > MaxStateBytes:
		k.err = fmt.Errorf("checkpoint %s exceeds the limit of %d bytes; lower the limits on topics, consumers and request ids", k.ID(), MaxStateBytes)
	case k.withSpace == nil:
		k.err = write()
	default:
		k.err = k.withSpace(func() error { return k.s.withSpare(write) })
	}
	k.stateLen += int64(done)
	k.crc = crc32.Update(k.crc, castagnoli, p[:done])
	return done, k.err
}

// withSpare repeats a write that a full disk refuses, after removing the spare segment. It is for writes that will
// free more space.
func (s *Store) withSpare(write func() error) error {
	err := write()
	if !vfs.IsFull(err) {
		return err
	}
	if s.failIfFatal(s.log.DropSpare()) == nil {
		return write()
	}
	return err
}

// ReadState passes the written state to the callback, so that the caller can verify it before publishing it.
func (k *Sink) ReadState(read func(io.Reader) error) error {
	d, start := k.file, checkpointHeader+k.configLen
	if d.flushed == 0 {
		return read(bytes.NewReader(d.buf[start:]))
	}
	f, err := k.s.fs.Open(d.path)
	if err != nil {
		return err
	}
	defer f.Close()
	return read(io.MultiReader(io.NewSectionReader(f, start, d.flushed-start), bytes.NewReader(d.buf)))
}

// Cancel implements raft.SnapshotSink.
func (k *Sink) Cancel() error {
	k.Discard()
	return nil
}

// Discard removes the temporary file. It does not affect a published checkpoint.
func (k *Sink) Discard() {
	k.s.gate.RLock()
	defer k.s.gate.RUnlock()
	if !k.s.closed && !k.s.dead.Load() {
		k.file.remove()
		k.err = errSinkEnded
	}
}

// Close publishes this node's own checkpoint durably, and removes the checkpoints no longer needed. A full disk is
// an error; any other failure of the disk is fatal.
func (k *Sink) Close() error {
	defer k.Discard()
	s := k.s
	s.enter()
	defer s.leave()
	s.checkpoints.changeMu.Lock()
	defer s.checkpoints.changeMu.Unlock()
	if s.checkpoints.find(k.ID()) != nil {
		return nil
	}
	if err := k.publish(k.header()); err != nil {
		return err
	}
	// Older checkpoints go only after the new one is durable, so that a crash leaves one to restore.
	return s.failUnlessFull(s.checkpoints.thin())
}

// publish makes the file durable with the given header, and adds it to the set. After an error nothing has changed.
// The caller holds checkpoints.changeMu.
func (k *Sink) publish(h *checkpoint) error {
	if k.err != nil {
		// After a failed write, the checksum would vouch for a state that lacks its end.
		return k.err
	}
	if err := k.file.publish(h.name, h); err != nil {
		return k.s.failUnlessFull(fmt.Errorf("write checkpoint %s: %w", h.name, err))
	}
	k.err = errSinkEnded
	k.published = h
	k.s.checkpoints.add(h)
	return nil
}

func (k *Sink) isPublished() bool {
	return k.published != nil && k.s.checkpoints.at(k.Index) == k.published
}

// withdraw undoes publish, because of the given error. That is durable: if a checkpoint that empties the log reappeared
// after a crash, the records acknowledged in the meantime would be lost. The caller holds checkpoints.changeMu.
func (k *Sink) withdraw(h *checkpoint, cause error) error {
	c := k.s.checkpoints
	c.mu.Lock()
	c.list = slices.DeleteFunc(slices.Clone(c.list), func(o *checkpoint) bool { return o == h })
	c.mu.Unlock()
	name := path.Join(c.dir, h.name)
	k.err = cause
	if c.fs.Rename(name, k.file.path) == nil { // a retry then needs no second transfer
		k.file.exists = true
		k.err = nil
	} else if err := c.fs.Remove(name); err != nil {
		return fmt.Errorf("remove checkpoint %s: %w", h.name, err)
	}
	if err := c.fs.SyncDir(c.dir); err != nil {
		return fmt.Errorf("sync %s: %w", c.dir, err)
	}
	return nil
}
