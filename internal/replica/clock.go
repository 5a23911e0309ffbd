package replica

import (
	"time"

	"github.com/logd-io/logd/internal/base/clock"
	"github.com/logd-io/logd/internal/replica/store/datadir"
)

// Clock returns the node's guarded time (I37). Callers of Submit take their timestamps from it.
func (r *Replica) Clock() *clock.Guard { return r.clock }

// NoteClock takes a reading of another node's clock, as clock.Guard.Note does.
func (r *Replica) NoteClock(id string, wall, sent, received time.Time) {
	r.clock.Note(id, wall, sent, received)
}

// TrustClock replaces Config.TrustClock.
func (r *Replica) TrustClock(isTrusted bool) { r.clock.Trust(isTrusted) }

// ClockStatus tells the operator how the clock affects the retention of records. It is "" if it has no effect.
func (r *Replica) ClockStatus() string { return r.clock.Status(r.retention.LongestAge()) }

// stamp returns the time for an entry, in unix ns. It may wait, as clock.Guard.Await does.
func (s *shared) stamp() int64 { return s.clock.Await().Stamp.UnixNano() }

func (s *shared) openClock() {
	s.clock = clock.New(clock.Config{
		ID: s.cfg.ID, Wall: s.cfg.Clock, Ask: s.cfg.ClockOf, History: s.clockHistory(), Logger: s.logger.With("node", s.cfg.ID),
		Save: func(h clock.History) error { return datadir.WriteClock(s.cfg.FS, s.cfg.Dir, h) },
	})
	s.clock.Trust(s.cfg.TrustClock)
}

// clockHistory must run before Raft, whose first entry would have the time that is in question.
func (s *shared) clockHistory() clock.History {
	saved, err := datadir.ReadClock(s.cfg.FS, s.cfg.Dir)
	if err != nil {
		s.logger.Warn("the saved time is unreadable, so this node uses that of its last entry", "node", s.cfg.ID, "err", err)
	}
	if saved != nil {
		return *saved
	}
	log := s.store.Log()
	last, err := log.Entry(log.Last())
	if err != nil || last.AppendedAt == 0 {
		return clock.History{}
	}
	return clock.History{Last: time.Unix(0, last.AppendedAt)}
}
