package repair

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/pkg/vfs"
)

// scrubPause is the time between two passes. A small log would otherwise be read
// all the time.
const scrubPause = time.Minute

// scrubSaveInterval is how often the Scrubber saves its progress during a pass.
const scrubSaveInterval = time.Minute

// Scrubber reads everything in a store repeatedly, so that corruption is found while the other nodes still have
// the data. A Repairer repairs that corruption, except in packs, which package packer fetches again.
type Scrubber struct {
	ID     string // the id of this node
	Store  *raftstore.Store
	FS     vfs.FS
	Dir    string // the replica's directory, where the Scrubber saves its progress in a datadir.ScrubNote
	Rate   int64  // bytes a second
	Guard  func(func() error) error
	Logger hclog.Logger

	Packs     *pack.Store
	PackBytes *atomic.Uint64 // counts what the Scrubber reads of them

	pace    pacer
	note    datadir.ScrubNote
	savedAt time.Time // when the note was last saved
}

// Run reads until ctx ends. It resumes where the node's last run stopped.
func (s *Scrubber) Run(ctx context.Context) {
	s.pace.rate = s.Rate
	note, err := datadir.ReadScrubNote(s.FS, s.Dir)
	if err != nil {
		s.Logger.Warn("cannot read the scrub's progress; the scrub starts from the beginning", "node", s.ID, "err", err)
	}
	if note != nil {
		s.note = *note
	}
	for ctx.Err() == nil {
		if err := s.Guard(func() error { return s.pass(ctx) }); err != nil && ctx.Err() == nil {
			s.Logger.Warn("scrub ended early", "node", s.ID, "err", err)
		}
		if wait.Sleep(ctx, scrubPause) != nil {
			return
		}
	}
}

// pass reads everything once, starting where the saved progress ends.
func (s *Scrubber) pass(ctx context.Context) error {
	if s.note.Began.IsZero() {
		s.note.Began = time.Now()
	}
	s.savedAt = time.Now()
	err := s.scrubPacks(ctx)
	if err == nil {
		err = s.Store.Scrub(ctx, s.note.Position, func(ctx context.Context, bytes int64) error {
			s.note.Position = s.Store.Log().Stats().Scrub.Position
			return s.advance(ctx, bytes)
		})
	}
	switch {
	case err == nil:
		s.note = datadir.ScrubNote{Passes: s.note.Passes + 1, Finished: time.Now()}
	case ctx.Err() == nil:
		// The next pass begins at the start. If it resumed here, it would fail at the same place and never
		// read the earlier data.
		s.note = datadir.ScrubNote{Passes: s.note.Passes, Finished: s.note.Finished}
	}
	s.saveProgress()
	return err
}

// scrubPacks reads the packs and indexes that exist now. It fails only if ctx ends.
func (s *Scrubber) scrubPacks(ctx context.Context) error {
	if s.note.Position > 0 {
		return nil // this pass has reached the log
	}
	for _, f := range s.Packs.FilesAfter(manifest.Number{Term: s.note.PackTerm, Counter: s.note.PackCounter}) {
		err := s.Packs.Scrub(f, func(bytes int64) error {
			s.PackBytes.Add(uint64(bytes))
			return s.advance(ctx, bytes)
		})
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			s.Logger.Warn("cannot scrub a pack", "node", s.ID, "err", err)
		}
		s.note.PackTerm = f.Term
		s.note.PackCounter = f.Counter
	}
	return nil
}

// advance counts a read, and waits as long as the rate requires.
func (s *Scrubber) advance(ctx context.Context, bytes int64) error {
	s.note.Bytes += uint64(bytes)
	if time.Since(s.savedAt) >= scrubSaveInterval {
		s.saveProgress()
	}
	return s.pace.wait(ctx, bytes)
}

// saveProgress saves the progress durably. A failure loses no data, so it is only logged.
func (s *Scrubber) saveProgress() {
	s.savedAt = time.Now()
	s.note.Damaged = s.Store.Log().Stats().Damaged
	if err := s.note.Write(s.FS, s.Dir); err != nil {
		s.Logger.Warn("cannot store the scrub's progress", "node", s.ID, "err", err)
	}
}

// pacer spreads reads over time. It belongs to one goroutine.
type pacer struct {
	rate int64     // bytes a second
	next time.Time // when the next read may begin
}

// wait blocks until the next read may begin, and counts the size of that read against the rate.
func (p *pacer) wait(ctx context.Context, bytes int64) error {
	now := time.Now()
	if p.next.Before(now) {
		p.next = now // unused time gives no credit
	}
	begin := p.next
	p.next = begin.Add(time.Duration(float64(bytes) / float64(p.rate) * float64(time.Second)))
	return wait.Sleep(ctx, begin.Sub(now))
}
