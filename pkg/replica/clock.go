package replica

import (
	"time"

	"github.com/logd-io/logd/internal/clock"
	"github.com/logd-io/logd/pkg/replica/datadir"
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
func (r *Replica) ClockStatus() string {
	limits, _ := r.retention.get()
	longest := limits.Age
	for age := range r.topics.Floors() {
		longest = max(longest, age)
	}
	for _, id := range r.topics.Keeping() {
		t, _ := r.topics.FindID(id)
		longest = max(longest, t.Config.RetainAge)
	}
	return r.clock.Status(longest)
}

// stamp returns the time for an entry, in unix ns. It may wait, as clock.Guard.Await does.
func (r *Replica) stamp() int64 { return r.clock.Await().Stamp.UnixNano() }

func (r *Replica) openClock() {
	r.clock = clock.New(clock.Config{
		ID: r.cfg.ID, Wall: r.cfg.Clock, Ask: r.cfg.ClockOf, History: r.clockHistory(), Logger: r.logger.With("node", r.cfg.ID),
		Save: func(h clock.History) error { return datadir.WriteClock(r.cfg.FS, r.cfg.Dir, h) },
	})
	r.clock.Trust(r.cfg.TrustClock)
}

// clockHistory must run before Raft, whose first entry would have the time that is in question.
func (r *Replica) clockHistory() clock.History {
	saved, err := datadir.ReadClock(r.cfg.FS, r.cfg.Dir)
	if err != nil {
		r.logger.Warn("the saved time is unreadable, so this node uses that of its last entry", "node", r.cfg.ID, "err", err)
	}
	if saved != nil {
		return *saved
	}
	log := r.store.Log()
	last, err := log.Entry(log.Last())
	if err != nil || last.AppendedAt == 0 {
		return clock.History{}
	}
	return clock.History{Last: time.Unix(0, last.AppendedAt)}
}
