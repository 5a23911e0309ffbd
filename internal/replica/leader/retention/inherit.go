package retention

import "github.com/logd-io/logd/internal/replica/state/entry"

// beginTerm prepares the first deletion of a term. Each loop calls it before each round.
//
// Reports of starts live in the leader's memory, so a new leader does not know those of the last one. It treats the start of
// every partition as just reported, unless no Kafka client has ever asked for one.
func (l leader) beginTerm(term uint64) {
	l.termMu.Lock()
	defer l.termMu.Unlock()
	if term <= l.term {
		return
	}
	l.term = term
	l.starts.forgetDecisions()
	l.starts.divide(l.spareBytes())
	c := l.cfg.Catalog
	if c.Format() >= entry.Format6 && !c.HasReportedStarts() { // older formats do not tell
		return
	}
	for t, err := range c.All() {
		if err != nil || !t.HasRecords() {
			continue
		}
		// Skip a partition whose first record was appended in this term. It was empty before, so no earlier leader can
		// have reported a start that needs protection.
		if appended, _, err := c.Records.AppendedBefore(t.Floor + 1); err != nil || appended <= l.followedAt.Load() {
			_, _ = l.ReportStart(t.ID) // a topic that was deleted meanwhile has no start
		}
	}
}

// noteFollowing notes that this node does not lead now.
func (e *Enforcer) noteFollowing() {
	e.followedAt.Store(e.cfg.Clock.Now().UnixNano())
	e.starts.forgetDecisions()
}
