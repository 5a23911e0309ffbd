package mirror

import (
	"errors"
	"maps"
	"slices"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/apiconf"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/commitlog"
)

// A stream sends the records of a transaction with its name, and later its outcome, each in its place in the log. The copy
// hides the records in between. To wait for the outcome instead would let one producer stall the copies of all topics.

// awaitedOutcomes has the transactions whose records are open in the target, as far as one stream knows.
type awaitedOutcomes struct {
	byName map[record.Transaction]*awaitedOutcome
	// mayHaveLost says that the scanner may have passed the place of an outcome that the source no longer has.
	mayHaveLost bool
	// The transactions in overdue had ended when the log ended at dueAt. One that is still awaited there has lost its outcome.
	overdue []record.Transaction
	dueAt   record.Position
}

type awaitedOutcome struct {
	// hadEnded says that the transaction had ended before the stream began, and that the stream passes all its records.
	hadEnded bool
	// hasRecord says that the stream has passed one of its records that is not aborted.
	hasRecord bool
}

// await notes a transaction that is open in a copy, and moves the stream back to its first record.
func (r *mirrorStream) await(a *nodev1.AwaitedTransaction) error {
	if len(r.awaited.byName) > 2*machine.MaxEnrolments {
		return apierr.Invalid{Field: "awaited", Why: "it has more open transactions than a cluster can"}
	}
	t, err := r.current(a.GetTopicId())
	if err != nil {
		return err
	}
	name := apiconf.TransactionOf(a.GetTransaction())
	isOpen, err := r.s.hasOpenRecords(name)
	if err != nil {
		return err
	}
	r.awaited.byName[name] = &awaitedOutcome{hadEnded: !isOpen}
	r.awaited.mayHaveLost = true
	position, _, err := r.s.Catalog.Records.Locate(t, record.Offset(a.GetTransaction().GetFirstOffset()))
	if errors.As(err, new(*commitlog.OutOfRangeError)) { // retention has deleted the record, but perhaps not the outcome
		position = r.firstOutcome()
		err = nil
	}
	r.position = min(r.position, position)
	return err
}

// firstOutcome returns the position below which the source may have deleted outcomes.
func (r *mirrorStream) firstOutcome() record.Position {
	outcomes := r.s.Catalog.Outcomes()
	return max(outcomes.Floor(), r.s.Catalog.View().Lowest)
}

// openPartitions returns the ids of the partitions in which a transaction has open records.
func (s *Service) openPartitions(name record.Transaction) (ids []uint64, _ error) {
	isRunning := s.Replica.ReadState(func(m *machine.Machine) { ids = slices.Collect(maps.Keys(m.FirstOpenOffsets(name))) })
	if !isRunning {
		return nil, catalog.ErrRestoring
	}
	return ids, nil
}

func (s *Service) hasOpenRecords(name record.Transaction) (bool, error) {
	ids, err := s.openPartitions(name)
	return len(ids) > 0, err
}

// notePassed is called for each batch of a wanted topic, also for one that the target has already. It returns the batch's
// transaction, or the zero value.
func (r *mirrorStream) notePassed(b *pack.Batch) (record.Transaction, error) {
	name, err := catalog.TransactionOf(b)
	if a := r.awaited.byName[name]; a != nil && !b.IsHole() {
		a.hasRecord = true
	}
	return name, err
}

// tag returns the MirrorBatch.transaction for records of a transaction, and notes that the target awaits its outcome.
func (r *mirrorStream) tag(name record.Transaction, b *pack.Batch) (*nodev1.OpenTransaction, error) {
	if r.awaited.byName[name] != nil {
		return apiconf.OpenTransaction(name, 0), nil
	}
	if outcomes := r.s.Catalog.Outcomes(); b.Position < outcomes.RecentFrom() {
		// Its outcome may be gone by the time the stream gets there.
		t, err := r.current(b.Topic)
		if err != nil {
			return nil, err
		}
		// The batch may have been aborted since the scanner has shown it, so the view comes after the topic.
		if t.ID != 0 && !t.Transactions.Open.Has(b.First) && !r.s.Catalog.View().Aborted.Has(b.Topic, b.First) {
			return new(nodev1.OpenTransaction), nil
		}
	}
	r.awaited.byName[name] = new(awaitedOutcome)
	return apiconf.OpenTransaction(name, 0), nil
}

// addAborted adds the hole for an aborted batch. It names the transaction, since the target takes any other hole for a
// compacted record, which may have had a done (R10).
func (r *mirrorStream) addAborted(resp *nodev1.ReadResponse, name record.Transaction, b *pack.Batch) error {
	from := len(resp.Batches)
	err := r.addHole(resp, b.Next(), b)
	for _, hole := range resp.Batches[from:] {
		hole.Transaction = apiconf.OpenTransaction(name, 0)
	}
	return err
}

// addOutcome adds an outcome to resp, if the target awaits it.
func (r *mirrorStream) addOutcome(resp *nodev1.ReadResponse, b *pack.Batch) error {
	if len(r.awaited.byName) == 0 {
		return nil
	}
	o, err := entry.DecodeOutcome(b.Records)
	if err != nil || r.awaited.byName[o.Transaction] == nil {
		return nil //nolint:nilerr // a salvage leaves a placeholder for a lost outcome
	}
	o.Offsets = slices.DeleteFunc(o.Offsets, func(k entry.OutcomeOffset) bool { return !r.patterns.Match(k.Topic) })
	for i := range o.Offsets {
		o.Offsets[i].SourceID, err = r.inputOf(&o.Offsets[i], b.Position)
		if err != nil {
			return err
		}
	}
	delete(r.awaited.byName, o.Transaction)
	resp.Batches = append(resp.Batches, &nodev1.MirrorBatch{Outcome: o.Encode(), Index: b.Index, Timestamp: b.Timestamp})
	return nil
}

// inputOf returns the entry.OutcomeOffset.SourceID of an offset in the outcome at a position.
func (r *mirrorStream) inputOf(k *entry.OutcomeOffset, position record.Position) (uint64, error) {
	// An offset reveals the progress of a consumer of another topic than the records'.
	if err := permitMatch(r.by, k.Topic); err != nil {
		return 0, err
	}
	t, err := r.s.Catalog.Find(k.Topic)
	if errors.Is(err, catalog.ErrNotFound) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	return r.dones.inputID(t, &record.Mark{Offset: record.Offset(max(k.Offset, 0))}, position)
}

// inferLostOutcomes follows a read from a position on. It ends the awaited transactions whose outcomes have expired, or which
// retention has deleted. The copies would otherwise wait forever.
//
// The records tell the result: those of an abort read as holes. If none is left at all, the source has deleted or replaced
// whatever was committed, so the copy may hide it too.
func (r *mirrorStream) inferLostOutcomes(resp *nodev1.ReadResponse, from record.Position) error {
	x := &r.awaited
	if x.overdue == nil && len(x.byName) > 0 && (x.mayHaveLost || from < r.firstOutcome()) {
		if err := r.listOverdue(); err != nil {
			return err
		}
	}
	x.mayHaveLost = x.overdue != nil && (x.mayHaveLost || from < r.firstOutcome())
	if r.scanner.Position() < x.dueAt {
		return nil
	}
	for _, name := range x.overdue {
		switch a := x.byName[name]; {
		case a == nil:
		case !a.hadEnded:
			// The stream may have passed its records while they were open. The next one looks at them again.
			return apierr.NotRead{Why: "the outcome of a transaction has expired before the stream reached it; retry"}
		default:
			o := entry.Outcome{Transaction: name, IsCommit: a.hasRecord}
			resp.Batches = append(resp.Batches, &nodev1.MirrorBatch{Outcome: o.Encode(), Timestamp: r.s.Clock().UnixNano()})
			delete(x.byName, name)
		}
	}
	x.overdue = nil
	return nil
}

// listOverdue lists the awaited transactions that have ended by now, and notes where the log ends.
func (r *mirrorStream) listOverdue() error {
	x := &r.awaited
	isRunning := r.s.Replica.ReadState(func(m *machine.Machine) {
		x.dueAt = m.Next
		for name := range x.byName {
			if len(m.FirstOpenOffsets(name)) == 0 {
				x.overdue = append(x.overdue, name)
			}
		}
	})
	if !isRunning {
		return catalog.ErrRestoring
	}
	x.mayHaveLost = false
	return nil
}

// permitOutcome checks that the caller may change all that a copied outcome does.
func (s *Service) permitOutcome(by call.Caller, encoded []byte) error {
	o, err := entry.DecodeOutcome(encoded)
	switch {
	case err != nil:
		return apierr.Invalid{Field: "outcome", Why: "it is malformed"}
	case by.CanAdminister("*"):
		return nil
	case len(o.Offsets) > 0:
		return denyConsumers(by)
	}
	ids, err := s.openPartitions(o.Transaction)
	for _, id := range ids {
		if t, findErr := s.Catalog.FindID(id); findErr == nil && err == nil {
			_, err = by.Permit(t.Name)
		}
	}
	return err
}
