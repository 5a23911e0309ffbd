package followers

import "github.com/logd-io/logd/internal/replica/consensus/slowness"

// Describe returns what the rule for slow leaders needs to know of a follower. The follower keeps up if it has the
// log up to the given entry index.
func (t *Table) Describe(id string, committed uint64) slowness.Follower {
	r := t.reportOf(id)
	isResponding := t.isCurrent(r)
	return slowness.Follower{
		ID: id, Report: slowness.ParseReport(r.speed), ReportedAt: r.respondedAt,
		IsResponding: isResponding, KeepsUp: isResponding && r.log.end() >= committed,
		HasTrouble: r.low || len(r.unreached) > 0,
	}
}
