package catalog

import (
	"math"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// Scanner reads the batches of many topics in the order of their positions, from packs and then from the log. It skips
// deleted records only once they have left the files, so its caller checks that a topic's offsets continue. One goroutine uses it.
type Scanner struct {
	c        *Catalog
	hold     *Hold
	wants    func(topic uint64) bool
	position record.Position // every wanted batch that ends here or earlier was returned

	view    *View
	run     manifest.Number // the index of the run that packs reads
	packs   *pack.Scanner
	log     logReader
	pending []pack.Batch
	after   record.Position // the value of position after pending
}

// Scan returns a scanner that begins with the batch at a position. Until the hold ends, it finds every record of the
// hold's view. The hold may be nil.
func (rs *Records) Scan(hold *Hold, from record.Position, wants func(topic uint64) bool) *Scanner {
	return &Scanner{c: rs.c, hold: hold, wants: wants, position: from, after: from, log: logReader{log: rs.c.log}}
}

// Position returns where another scanner would continue.
func (s *Scanner) Position() record.Position { return s.position }

// Peek returns the next batch below a readable position, or nil. The batch is valid until the next Peek, and its records are
// immutable. Erased records come as placeholders, and aborted ones as holes. Open records come like any other. The parts of an atomic batch have the same Index and Timestamp.
func (s *Scanner) Peek(end record.Position) (*pack.Batch, error) {
	for {
		if v := s.currentView(); v != s.view {
			if s.view != nil && !v.CanShow(&s.view.Manifest) {
				s.pending = nil
				s.packs = nil
				s.after = s.position
			}
			s.view = v
		}
		if len(s.pending) > 0 {
			b := &s.pending[0]
			if b.Position >= end {
				s.position = max(s.position, end)
				return nil, nil
			}
			s.visibility(b.Topic).Show(&b.Batch)
			return b, nil
		}
		s.position = max(s.position, s.after, s.view.Lowest)
		if s.position >= end {
			return nil, nil
		}
		switch err := s.fill(end); {
		case err == nil || s.view != s.currentView():
		case isOutOfRange(err):
			return nil, ErrRestoring
		default:
			return nil, asBehind(err)
		}
	}
}

// visibility returns what the scanner's files show of a topic now. With a hold, those files may be hours old.
func (s *Scanner) visibility(topic uint64) manifest.Visibility {
	// A purge moves erasures from the current view to the hold. Asking the hold first could miss them in both places.
	current := s.c.View()
	purged := s.hold.purgedErasures()
	partition := manifest.Stored(topic)
	if s.hold != nil && s.hold.nulls != nil {
		partition.Nulls = (*s.hold.nulls)[topic]
	} else {
		partition.Nulls = s.c.Keys.nullsOf(topic)
	}
	older := s.view.Manifest
	if s.hold != nil && s.view == s.hold.View {
		older.Aborted = s.hold.keptAborted()
	}
	return current.Visibility(partition).InOlderFiles(&older, purged)
}

// Advance moves past the batch that Peek has returned.
func (s *Scanner) Advance() {
	s.position = s.pending[0].PositionAfter()
	s.pending = s.pending[1:]
}

func (s *Scanner) currentView() *View {
	if s.hold != nil && !s.hold.HasEnded() {
		return s.hold.View
	}
	return s.c.View()
}

func (s *Scanner) fill(end record.Position) (err error) {
	runs := s.view.Runs.Between(s.position, math.MaxUint64)
	if len(runs) == 0 {
		s.packs = nil
		s.after = max(s.position, s.view.Packed)
		if s.after < end {
			s.pending, s.after, err = s.log.read(s.after, end, func(b *pack.Batch) bool { return s.wants(b.Topic) }, func(n int) []byte { return make([]byte, n) })
		}
		return err
	}
	if run := &runs[0]; s.packs == nil || s.run != run.Index.Number {
		s.run = run.Index.Number
		s.packs, err = s.c.Packs.Scan(run, func(topic uint64) record.Position {
			if s.wants(topic) {
				return s.position
			}
			return math.MaxUint64
		})
		if err != nil {
			return err
		}
	}
	b, err := s.packs.Next()
	if b != nil && b.PositionAfter() > s.position {
		s.log.batches = append(s.log.batches[:0], *b)
		s.pending = s.log.batches
	} else if b == nil && err == nil {
		s.after = runs[0].To
	}
	return err
}
