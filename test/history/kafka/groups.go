package kafka

import (
	"slices"
	"time"
)

// uncommitted is what OffsetFetch returns before the first commit.
var uncommitted = Position{Offset: -1}

// A fence reports whether any client knew before a time that a member's generation had lost a partition.
type fence func(m Membership, at time.Duration) bool

func (h *History) fenceOf(p *Partition) fence {
	if !h.HasEpochs {
		generations := knownGenerations(h.Joins)
		return func(m Membership, at time.Duration) bool { return generations.before(at) > int64(m.Generation) }
	}
	// An owner's epoch stays valid until the partition has another owner. A current member may commit for any partition.
	owned := map[string][]int32{}
	others := map[string]timeline{}
	for _, c := range p.Owners {
		if owned[c.Member] == nil {
			others[c.Member] = knownGenerations(slices.DeleteFunc(slices.Clone(p.Owners), func(o Membership) bool { return o.Member == c.Member }))
		}
		owned[c.Member] = append(owned[c.Member], c.Generation)
	}
	return func(m Membership, at time.Duration) bool {
		return slices.Contains(owned[m.Member], m.Generation) && others[m.Member].before(at) > int64(m.Generation)
	}
}

func (r *Report) checkOwners(h *History, p *Partition) {
	isFenced := h.fenceOf(p)
	owners := map[int32]Membership{} // by generation
	for _, c := range p.Owners {
		r.checkCode(h.AssigningAPI(), c.Call)
		if isFenced(c, c.Start) {
			r.addViolation(OneOwner, "%+v got it after a later generation had begun", c)
		}
		if other, ok := owners[c.Generation]; ok && other.Member != c.Member {
			r.addViolation(OneOwner, "both %+v and %+v got it", other, c)
		}
		owners[c.Generation] = c
	}
}

// checkCommits checks that the committed position acts like a single register. A proxy repeats a commit at a new leader, so a
// commit may take effect more than once during its call. After an unknown outcome, it may do so until the next generation.
func (r *Report) checkCommits(p *Partition, isFenced fence) {
	attempts := map[Position][]Commit{uncommitted: {{}}}
	var sightings []OffsetRead // the register had each position at some time during its call
	for _, c := range p.Commits {
		r.checkCode("OffsetCommit", c.Call)
		if !c.isRefused() {
			attempts[c.Position] = append(attempts[c.Position], c)
		}
		if c.Code != 0 {
			continue
		}
		sightings = append(sightings, OffsetRead{c.Call, c.Position})
		if isFenced(c.Membership, c.Start) {
			r.addViolation(Generation, "a later generation had begun before %+v", c)
		}
	}
	var reads []OffsetRead
	for _, c := range p.CommitReads {
		r.checkCode("OffsetFetch", c.Call)
		if c.Code == 0 {
			reads = append(reads, c)
		}
	}
	sightings = append(sightings, reads...)
	for _, read := range reads {
		r.checkCommitRead(read, attempts[read.Position], sightings, isFenced)
	}
}

// checkCommitRead looks for an attempt that can have taken effect before the read, and after each earlier sighting of another
// position.
func (r *Report) checkCommitRead(read OffsetRead, attempts []Commit, sightings []OffsetRead, isFenced fence) {
	var other OffsetRead
	for _, s := range sightings {
		if s.End < read.Start && s.Start > other.Start && s.Position != read.Position {
			other = s
		}
	}
	attempts = slices.DeleteFunc(slices.Clone(attempts), func(c Commit) bool { return c.Start > read.End })
	if len(attempts) == 0 {
		r.addViolation(Refused, "%+v got a commit that was refused or not sent", read)
		return
	}
	attempts = slices.DeleteFunc(attempts, func(c Commit) bool { return c.Code == 0 && c.End < other.Start })
	if len(attempts) == 0 {
		r.addViolation(StaleCommit, "%+v came after %+v", read, other)
		return
	}
	isInTime := func(c Commit) bool { return !isFenced(c.Membership, max(c.Start, other.Start)) }
	if !slices.ContainsFunc(attempts, isInTime) {
		r.addViolation(Generation, "%+v came after %+v, so %+v took effect in a later generation", read, other, attempts)
	}
}

func knownGenerations(joins []Membership) timeline {
	var facts []fact
	for _, c := range joins {
		facts = append(facts, fact{c.Call, int64(c.Generation)})
	}
	return newTimeline(facts)
}

func (r *Report) checkProcessed(p *Partition) {
	isProcessed := map[Record]bool{}
	for _, rec := range p.Processed {
		isProcessed[rec] = true
	}
	for offset, value := range p.Log {
		if int64(offset) < p.Drained && !isProcessed[Record{int64(offset), value}] {
			r.addViolation(Skipped, "no member has processed %q at %d", value, offset)
		}
	}
}
