package raftstore

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"syscall"

	"github.com/logd-io/logd/pkg/commitlog"
)

// scrubMetadata verifies the checkpoints and the file with Raft's term and vote.
func (s *Store) scrubMetadata(ctx context.Context, pace func(ctx context.Context, bytes int64) error) error {
	list, _ := s.checkpoints.current()
	for _, h := range list {
		if err := pace(ctx, h.size()); err != nil {
			return err
		}
		if err := s.scrubCheckpoint(h); err != nil {
			return err
		}
	}
	if err := pace(ctx, stableSize); err != nil {
		return err
	}
	return s.scrubStable()
}

// scrubCheckpoint verifies a checkpoint and its copy. If one of them is corrupt, it restores it
// from the other.
func (s *Store) scrubCheckpoint(h *checkpoint) error {
	s.enter()
	defer s.leave()
	c := s.checkpoints
	c.changeMu.Lock()
	defer c.changeMu.Unlock()
	list, base := c.current()
	if c.find(h.id()) == nil || len(list) == 0 {
		return nil // removed in between
	}
	return s.failUnlessFull(c.repair(h, h.index == base))
}

// repair verifies the file of h and, if withCopy is set, its copy. It restores a corrupt file from the other one. If no
// file is valid, it discards h. The caller holds c.changeMu.
func (c *checkpoints) repair(h *checkpoint, withCopy bool) error {
	names := []string{h.fileName()}
	if withCopy {
		names = append(names, h.copyName())
	}
	var valid *checkpointFile
	var bad []string
	var cause error
	for _, n := range names {
		f, err := c.openValid(h, n)
		if err != nil {
			h.distrust()
			bad = append(bad, n)
			cause = errors.Join(cause, err)
			if !errors.Is(err, fs.ErrNotExist) && !isInaccessible(err) {
				c.logger.Warn("checkpoint is corrupt", "file", n, "err", err)
			}
			continue
		}
		defer f.Close()
		valid = f
	}
	switch {
	case len(bad) == 0:
		h.isCopied.Store(withCopy && c.isLarge(h))
		return nil
	case valid == nil:
		c.discard(h, cause)
		return nil
	}
	for _, n := range bad {
		if err := c.copyTo(n, valid); err != nil {
			return err
		}
		c.forgetCorruption(n)
		c.logger.Info("checkpoint restored from its copy", "file", n)
	}
	return nil
}

// discard removes a checkpoint from the set, unless err shows only that this process cannot access the file (see
// isInaccessible). The file itself is removed when the next checkpoint is written.
func (c *checkpoints) discard(h *checkpoint, err error) {
	if isInaccessible(err) {
		c.logger.Warn("checkpoint cannot be opened", "file", h.name, "err", err)
		return
	}
	c.logger.Warn("checkpoint cannot be read and is no longer used", "file", h.name, "err", err)
	c.mu.Lock()
	wasBase := h.index == c.base
	c.list = slices.DeleteFunc(slices.Clone(c.list), func(o *checkpoint) bool { return o.index == h.index })
	c.bad = append(c.bad, h.name)
	c.mu.Unlock()
	if wasBase && c.onLoss != nil {
		c.onLoss()
	}
}

// isInaccessible reports whether err says nothing about a file's content: this process lacks a permission or a
// resource.
func isInaccessible(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) || errors.Is(err, syscall.ENOMEM)
}

// corrupted returns the names of the files that did not verify.
func (c *checkpoints) corrupted() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return append([]string(nil), c.bad...)
}

// checkRestorable returns an error if no checkpoint is left to restore the state machine from.
func (c *checkpoints) checkRestorable(start commitlog.Start) error {
	if start.Index == 0 || c.newest() != nil && !c.isReplacing.Load() { // in this order: the flag is set before the put
		return nil
	}
	return &CorruptError{Path: c.dir, Reason: "no checkpoint is readable, and the log does not start at its beginning"}
}

// scrubStable verifies the file with Raft's term and vote. If it is corrupt, scrubStable writes
// it again: the values have been in memory since Open.
func (s *Store) scrubStable() error {
	s.enter()
	defer s.leave()
	return s.failUnlessFull(s.stable.scrub(s.logger))
}
