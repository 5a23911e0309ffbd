package retention

import (
	"time"

	"github.com/logd-io/logd/internal/replica/store/catalog"
)

// beginTerm prepares the first deletion of a term. Each loop calls it before each round.
//
// Reports of starts live in the leader's memory, so a new leader does not know those of the last one. It treats the start of
// each partition that Kafka's clients have used lately as just reported.
func (l leader) beginTerm(term uint64, now time.Time) {
	l.termMu.Lock()
	defer l.termMu.Unlock()
	if term <= l.term {
		return
	}
	l.term = term
	l.starts.forgetDecisions()
	l.starts.divide(l.spareBytes())
	c := l.cfg.Catalog
	for _, t := range usedByKafka(c, now.Add(-startLifetime).UnixNano()) {
		if !t.HasRecords() {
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

// usedByKafka guesses which partitions Kafka's clients have read since a time, in unix ns. It returns those in which an
// active consumer group has a cursor. A reader without a group leaves no trace, so it also returns the partitions that
// have Kafka's settings and were written since that time.
func usedByKafka(c *catalog.Catalog, since int64) (used []catalog.Topic) {
	for g := range c.Consumers.GroupsFrom("") {
		if g.MemberCount == 0 && g.ActiveAt < since {
			continue
		}
		for _, cursor := range c.Consumers.CursorsNamed(g.Name) {
			if t, err := c.Find(cursor.Topic); err == nil {
				used = append(used, t)
			}
		}
	}
	for first, err := range c.All() {
		if err != nil || first.KafkaSettings == "" {
			continue
		}
		partitions, _ := c.Rows(first.Name) // a topic that was deleted meanwhile has none
		for _, t := range partitions {
			if t.LastWrite >= since {
				used = append(used, t)
			}
		}
	}
	return used
}
