package replica

import (
	"time"

	"github.com/logd-io/logd/internal/replica/leader/packer"
	"github.com/logd-io/logd/internal/wire/record"
)

// Stats returns figures about Raft and the log. It does not wait for either of them.
func (r *Replica) Stats() Stats {
	log := r.store.Log()
	ls := log.Stats()
	v := r.View()
	free, reserved, low := r.reserve.State()
	s := Stats{
		State: v.State, Term: v.Term, LeaderID: v.LeaderID, Ready: v.Ready, Draining: v.Draining,
		LastIndex: log.Last(), FirstIndex: log.First(), LastContact: -1,
		DiskFree: free, DiskReserve: reserved, DiskLow: low,
		RefusesRecords: v.LeaderID != "" && !v.IsLeader && (r.reserve.IsRefusing() || r.store.IsStuck()),
		Next:           record.Position(log.Visible()), Lowest: r.topics.View().Lowest, LogBytes: ls.Bytes + r.topics.Packs.Size(), Segments: ls.Segments,
		Damaged: ls.Damaged, Scrub: ls.Scrub, Frontiers: r.votes.Frontiers.Wire(),
	}
	s.SlowLeader = r.handoverMemory.Notice()
	s.Packs = r.packReport()
	s.Scrub.Bytes += r.scrubbedPacks.Load()
	if start := log.Start(); s.LastIndex == start.Index {
		s.LastTerm = start.Term
	} else if e, err := log.Entry(s.LastIndex); err == nil {
		s.LastTerm = e.Term
	}
	e := r.engine.Load()
	if e == nil {
		// A peer under repair needs the term and the commit index, whether Raft runs here or not.
		s.Term = r.store.Term()
		s.CommitIndex = r.committed()
		return s
	}
	s.Term = e.term()
	s.CommitIndex = e.raft.CommitIndex()
	s.AppliedIndex = e.fsm.applied.Load()
	if e.hasAppliedTo(s.CommitIndex) {
		s.AppliedIndex = max(s.AppliedIndex, s.CommitIndex)
	}
	if v.State == StateLeader {
		s.LastContact = 0
	} else if last := e.raft.LastContact(); !last.IsZero() {
		s.LastContact = time.Since(last)
	}
	s.Producers, s.Hash = e.fsm.stats()
	s.InFlight = e.batch.Load()
	return s
}

func (r *Replica) packReport() packer.Report {
	if p := r.Packer(); p != nil {
		return p.Report()
	}
	return packer.Report{Bytes: r.topics.Packs.Size()}
}

// IsDiskLow is Stats().DiskLow, but cheap.
func (r *Replica) IsDiskLow() bool { return r.reserve.IsLow() }

// DiskFree returns Stats.DiskFree. Unlike Stats, it never waits for the disk.
func (r *Replica) DiskFree() uint64 {
	free, _, _ := r.reserve.State()
	return free
}
