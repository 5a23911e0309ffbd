package offline

import (
	"errors"
	"math"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// hidden returns the aborted and the open records of the state. No producer can commit the latter in what the tools make of a
// stopped node.
func (r *records) hidden() manifest.Aborted {
	if r.hiddenRanges != nil {
		return *r.hiddenRanges
	}
	var open []manifest.AbortedRange
	for t := range r.m.Topics() {
		for x := range t.Transactions.Open.From(0) {
			open = append(open, manifest.AbortedRange{Range: x.Range, Topic: t.ID, Index: math.MaxUint64})
		}
	}
	r.hiddenRanges = new(r.m.Manifest().Aborted.Change(nil, open...))
	return *r.hiddenRanges
}

// withoutAborted filters the log's batches where they stand in for a corrupt run. The log still has the records of an abort that
// the state has forgotten after a purge. But it then also has the outcome, which follows them.
func (r *records) withoutAborted(visit visitor) (visitor, error) {
	if r.m.Summary().Outcomes.Next == 0 {
		return visit, nil
	}
	if r.aborts == nil {
		r.aborts = make(map[record.Transaction]bool)
		err := r.walkLog(r.o.logStart(), math.MaxUint64, func(b *pack.Batch) error {
			if b.Topic == record.OutcomesTopicID {
				o, _ := entry.DecodeOutcome(b.Records) // a salvage has placeholders for lost ones
				r.aborts[o.Transaction] = !o.IsCommit && o.Opened != 0
			}
			return nil
		})
		if err != nil && !errors.As(err, new(corruptionError)) { // the findings have that
			return nil, err
		}
	}
	return func(b *pack.Batch) error {
		name, err := catalog.TransactionOf(b)
		if err != nil {
			return err
		}
		if r.aborts[name] {
			b = new(*b)
			b.Records = nil
		}
		return visit(b)
	}, nil
}

// abortedLosses returns the records that a salvage has aborted although they may have been committed.
func (s *Salvage) abortedLosses() (lost []Loss) {
	for _, r := range s.state.Aborted {
		t, _ := s.records.m.TopicByID(r.Topic)
		lost = append(lost, Loss{Topic: t.Name, First: r.From, Next: r.To})
	}
	return lost
}
