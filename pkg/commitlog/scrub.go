package commitlog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"
)

// Scrubbed is the progress of Scrub, over all its passes.
type Scrubbed struct {
	Bytes    uint64    // read and verified since Open
	Position uint64    // entry index (not a record position) that the current pass has reached; 0: no pass is running
	Passes   uint64    // finished since Open
	LastPass time.Time // when the newest one finished
}

// scrubber finds corruption in a log that is in use, and records it in the log's corruptionList. The method examine surveys
// one segment after a read has hit corruption. The method scrub reads everything.
//
// Its two locks are taken before all locks of the log.
type scrubber struct {
	log       *Log
	examining sync.Mutex // lets one reader at a time determine the extent of corruption
	scrubbing sync.Mutex // held during a scrub pass, so that only one runs at a time
	progress  Scrubbed   // guarded by Log.mu
}

// storedSegment is a segment plus the state of the log that a survey of the segment needs.
type storedSegment struct {
	*segment
	next       *segment // the one after it; nil: it is the last one
	last       tail     // the log's newest entry
	generation uint64   // Log.generation when the other fields were read
}

// lastIndex returns the index of the last entry in the segment.
func (s *storedSegment) lastIndex() uint64 {
	if s.next != nil {
		return s.next.prevIndex
	}
	return s.last.index
}

// acquireStored returns the segment that contains the entry at index, and acquires its handle, which the caller drops.
// The entry must be in the log, and the caller holds Log.mu.
func (c *scrubber) acquireStored(index uint64) storedSegment {
	l := c.log
	s := storedSegment{segment: l.acquireSegment(index), last: l.last, generation: l.generation}
	if n := segmentsUpTo(l.segments, index); n < len(l.segments) {
		s.next = l.segments[n]
	}
	return s
}

// examine takes the error from a read of the entry at index. If the error reports corruption, examine determines the
// extent of the corruption and records it. It always returns err.
func (c *scrubber) examine(index uint64, err error) error {
	if !isCorrupt(err) {
		return err
	}
	c.examining.Lock()
	defer c.examining.Unlock()
	l := c.log
	for {
		l.mu.RLock()
		isInLog := index > l.start.Index && index <= l.last.index
		hasSegment := len(l.segments) > 0 && l.segments[0].first <= index
		isKnown := l.corruption.at(index) != nil
		canSurvey := !l.closed && isInLog && hasSegment
		if isKnown || !canSurvey {
			l.mu.RUnlock()
			return err
		}
		s := c.acquireStored(index)
		l.mu.RUnlock()
		found, serr := s.surveyStored(s.next, s.last, nil)
		s.handle.drop()
		if serr != nil {
			return err // serr only means that the disk cannot be read or the log is closed
		}
		if c.recordCorruption(&s, found) {
			return err
		}
	}
}

// recordCorruption replaces the known corruption of s with the result of a survey, and tells the operator of new corruption. It
// reports false, and changes nothing, if entries were cut or repaired since the survey began, because the result
// may then be out of date. The caller holds no lock of the log.
func (c *scrubber) recordCorruption(s *storedSegment, found []*corruption) bool {
	l := c.log
	l.mu.Lock()
	if l.generation != s.generation {
		l.mu.Unlock()
		return false
	}
	fresh := l.corruption.replace(s.first, s.lastIndex(), found, l.start.Start)
	l.mu.Unlock()
	for _, d := range fresh {
		c.reportCorruption(d)
	}
	return true
}

// reportCorruption logs the corruption and calls Options.OnDamage. The caller holds no lock of the log.
func (c *scrubber) reportCorruption(d *corruption) {
	c.log.logger.Error("entries are corrupt", "first", d.First, "last", d.Last, "file", d.Path, "place", d.Place, "reason", d.Reason)
	if c.log.options.OnDamage != nil {
		c.log.options.OnDamage(d.Damage)
	}
}

// scrub is Log.Scrub.
func (c *scrubber) scrub(ctx context.Context, from uint64, pace func(ctx context.Context, bytes int64) error) error {
	c.scrubbing.Lock()
	defer c.scrubbing.Unlock()
	l := c.log
	step := func(n int64) error {
		if err := l.check(); err != nil {
			return err
		}
		if err := pace(ctx, n); err != nil {
			return err
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		l.mu.Lock()
		c.progress.Bytes += uint64(n)
		l.mu.Unlock()
		l.metrics.scrubBytes.Add(float64(n))
		return nil
	}
	if from > l.Last() {
		from = 0
	}
	for index := from; ; {
		next, err := c.scrubSegment(index, step)
		if err != nil {
			return err
		}
		if next <= index {
			break
		}
		index = next
	}
	if err := l.offsets.scrub(step); err != nil {
		return err
	}
	if err := step(2 * smallFileBytes); err != nil {
		return err
	}
	if err := l.repairs.restoreStart(); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	c.progress.Position = 0
	c.progress.Passes++
	c.progress.LastPass = time.Now()
	l.metrics.scrubPasses.Inc()
	return nil
}

// scrubSegment verifies the segment that has the entry at index, or the first one
// after it. It returns the index to continue with, or 0 at the end.
func (c *scrubber) scrubSegment(index uint64, step func(int64) error) (uint64, error) {
	l := c.log
	for {
		l.mu.RLock()
		index = max(index, l.start.Index+1)
		if l.closed {
			l.mu.RUnlock()
			return 0, ErrClosed
		}
		if index > l.last.index || len(l.segments) == 0 {
			l.mu.RUnlock()
			return 0, nil
		}
		index = max(index, l.segments[0].first)
		s := c.acquireStored(index)
		quarantined := l.corruption.quarantined
		l.mu.RUnlock()
		if quarantined {
			s.handle.drop()
			return 0, nil // Open has just surveyed the entries above the checkpoint; a later pass reads the rest
		}
		l.mu.Lock()
		c.progress.Position = index
		l.mu.Unlock()
		found, err := s.surveyStored(s.next, s.last, step)
		s.handle.drop()
		if l.hasChanged(s.generation) {
			continue // entries were cut or repaired meanwhile
		}
		if err != nil {
			return 0, err
		}
		if !c.recordCorruption(&s, found) {
			continue
		}
		return s.lastIndex() + 1, c.scrubHeader(s.segment)
	}
}

// scrubHeader verifies the header of a segment. The open segment has the header's fields in memory, so a
// corrupt header is rewritten at once.
func (c *scrubber) scrubHeader(s *segment) error {
	if !s.handle.acquire() {
		return nil
	}
	defer s.handle.drop()
	term, known := s.termBefore()
	want := encodeSegmentHeader(s.first, s.prevIndex, term, s.id)
	var b [segmentHeaderBytes]byte
	err := readFull(s.handle.file, b[:], 0)
	switch {
	case err != nil && !errors.Is(err, io.EOF):
		return fmt.Errorf("read segment %s: %w", s.path, err)
	case err == nil && bytes.Equal(b[:52], want[:52]), !known:
		return nil
	}
	return c.log.repairs.restoreHeader(s)
}
