package retention

import (
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// beginTerm prepares the first deletion of a term. Each loop calls it before each round.
//
// Reports of starts live in the leader's memory, so a new leader does not know those of the last one. It treats the start of
// every partition as just reported, unless no Kafka client has ever asked for a start in its topic. It also takes over the holds.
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
	for t, err := range c.All() {
		if err != nil {
			continue
		}
		l.inheritHold(&t)
		if l.mayHaveReaders(&t) {
			_, _ = l.ReportStart(t.ID) // a topic that was deleted meanwhile has no start
		}
	}
}

// mayHaveReaders reports whether an earlier leader may have reported the start of t. That counts in an empty partition too, whose
// next records the reader expects.
func (l leader) mayHaveReaders(t *catalog.Topic) bool {
	first, _ := l.cfg.Catalog.Find(record.BaseTopic(t.Name)) // a topic that was deleted meanwhile has none
	return first.HasReportedStart
}
