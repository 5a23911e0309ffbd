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
	Position uint64    // entry that the current pass has reached; 0: no pass is under way
	Passes   uint64    // finished since Open
	LastPass time.Time // when the newest one finished
}

// scrubber finds damage in a log that is in use, and notes it in the log's damageList. examine does so after
// a read has met damage, and scrub by reading everything.
//
// Its two locks are taken before all locks of the log.
type scrubber struct {
	log       *Log
	examining sync.Mutex // one reader at a time looks how far damage reaches
	scrubbing sync.Mutex // held by the one pass that scrub allows
	progress  Scrubbed   // guarded by Log.mu
}

// storedSegment is a segment with what a survey of it must know of the log.
type storedSegment struct {
	*segment
	next  *segment // the one behind it; nil: it is the last one
	last  tail     // the log's newest entry
	shape uint64   // Log.shape when the other fields were read
}

// lastIndex returns the index of the last entry in the segment.
func (s *storedSegment) lastIndex() uint64 {
	if s.next != nil {
		return s.next.prevIndex
	}
	return s.last.index
}

// stored returns the segment that has the entry at index, held for the caller. The log
// has that entry; Log.mu is held.
func (c *scrubber) stored(index uint64) storedSegment {
	l := c.log
	s := storedSegment{segment: l.acquire(index), last: l.last, shape: l.shape}
	for _, next := range l.segments {
		if next.first > index {
			s.next = next
			break
		}
	}
	return s
}

// examine finds out how far the damage reaches that a read of the entry at index met,
// and notes it. err is the error of that read, and examine returns it.
func (c *scrubber) examine(index uint64, err error) error {
	if !isCorrupt(err) {
		return err
	}
	c.examining.Lock()
	defer c.examining.Unlock()
	l := c.log
	for {
		l.mu.RLock()
		if l.closed || l.damage.at(index) != nil || index <= l.start.Index || index > l.last.index ||
			len(l.segments) == 0 || l.segments[0].first > index {
			l.mu.RUnlock()
			return err
		}
		s := c.stored(index)
		l.mu.RUnlock()
		found, serr := s.surveyStored(s.next, s.last, nil)
		s.handle.drop()
		if serr != nil {
			return err // serr is the disk's, or of a log that is closed
		}
		if c.note(&s, found) {
			return err
		}
	}
}

// note replaces the known damage of s with the result of a survey, and tells the operator of new damage. It
// reports false, and changes nothing, if entries were cut or repaired since the survey began, because found
// may then be out of date. The caller holds no lock of the log.
func (c *scrubber) note(s *storedSegment, found []*damage) bool {
	l := c.log
	l.mu.Lock()
	if l.shape != s.shape {
		l.mu.Unlock()
		return false
	}
	fresh := l.damage.replace(s.first, s.lastIndex(), found, l.start.Index)
	l.mu.Unlock()
	for _, d := range fresh {
		c.announce(d)
	}
	return true
}

// announce tells the operator of damage. The caller holds no lock of the log.
func (c *scrubber) announce(d *damage) {
	c.log.logger.Error("entries are damaged", "first", d.First, "last", d.Last, "file", d.Path, "place", d.Place, "reason", d.Reason)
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
	if err := step(2 * smallBytes); err != nil {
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
// behind it. It returns the entry to go on with, 0 at the end.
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
		s := c.stored(index)
		quarantined := l.damage.quarantined
		l.mu.RUnlock()
		if quarantined {
			s.handle.drop()
			return 0, nil // Open has read what matters now; a later pass reads the rest
		}
		l.mu.Lock()
		c.progress.Position = index
		l.mu.Unlock()
		found, err := s.surveyStored(s.next, s.last, step)
		s.handle.drop()
		if l.hasChanged(s.shape) {
			continue // entries were cut or repaired meanwhile
		}
		if err != nil {
			return 0, err
		}
		if !c.note(&s, found) {
			continue
		}
		return s.lastIndex() + 1, c.scrubHeader(s.segment)
	}
}

// scrubHeader verifies the header of a segment. The open segment has the header's fields in memory, so a
// damaged header is rewritten at once.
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
