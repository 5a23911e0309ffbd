package batcher

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// proposal is an entry that is queued or in flight.
type proposal struct {
	waiting       []*PendingBatch
	size          int64         // the sum of their sizes
	saved         int64         // the sum of theirs
	pieceBytes    int           // the sum of theirs
	term          uint64        // the term in which its batches were checked; 0: none needs a check
	done          chan struct{} // closed when all have their outcomes
	hasConditions bool          // it must lead its round
	isLarge       bool          // it has its round to itself
	payload       []byte        // set if Submit has encoded its only batch
	future        raft.ApplyFuture
	taken         bool // Raft accepted the proposal, as far as the batcher can tell
}

// isFull reports whether the entry takes no more batches.
func (pr *proposal) isFull() bool { return pr.size >= entry.FullBytes || pr.payload != nil }

func (pr *proposal) canTake(p *PendingBatch) bool {
	if pr.payload != nil || p.payload != nil {
		// The entry is encoded already, and would lack the other batches.
		return false
	}
	if pr.pieceBytes+p.pieceBytes > maxPieceBytes {
		// A mirror cannot tell the batches of an entry apart if they have the same timestamp.
		return false
	}
	// dropStale compares one term for the whole entry, so batches that were checked in different terms must not share one.
	return pr.size+p.size <= entry.FullBytes && (p.term == 0 || pr.term == 0 || p.term == pr.term)
}

func (pr *proposal) add(p *PendingBatch) {
	p.done = pr.done
	pr.payload = p.payload
	p.payload = nil // a slow client may hold p for long
	pr.waiting = append(pr.waiting, p)
	pr.size += p.size
	pr.saved += p.saved
	pr.pieceBytes += p.pieceBytes
	pr.term = max(pr.term, p.term)
	pr.hasConditions = pr.hasConditions || p.lookups != nil || p.batch.watches != nil
	pr.isLarge = pr.isLarge || p.isLarge
}

// merges yields the neighbours that merge into one batch of the entry, with one verdict.
func (pr *proposal) merges(yield func([]*PendingBatch) bool) {
	for from, to := 0, 1; from < len(pr.waiting); from, to = to, to+1 {
		first := &pr.waiting[from].batch
		isPlain := to < len(pr.waiting) && first.isPlain()
		for isPlain && to < len(pr.waiting) && canMerge(first, &pr.waiting[to].batch) {
			to++
		}
		if !yield(pr.waiting[from:to]) {
			return
		}
	}
}

// canMerge reports whether b can join a, which is plain.
func canMerge(a, b *Batch) bool {
	if !b.isPlain() {
		return false
	}
	// A merged part has one set of marks, which must not vouch for records that lack their writer or name no partition.
	p, q := &a.Parts[0], &b.Parts[0]
	isAlike := p.Topic == q.Topic && p.HasWriter == q.HasWriter && p.NamesPartition == q.NamesPartition
	return isAlike && a.Legacy == b.Legacy && a.Creator == b.Creator
}

// isPlain reports whether the batch is records for one topic, and nothing else.
func (b *Batch) isPlain() bool {
	if b.Producer != [16]byte{} || len(b.Parts) != 1 {
		// A merged batch has one header, so the sequences of all but its first batch would be lost.
		return false
	}
	p := &b.Parts[0]
	needsOwnVerdict := hasRequestID(*p) || p.Refused || p.Done != nil
	mayConflict := p.Conditional || p.NeedsKeys()
	hasOwnFields := p.Due != 0 || p.IsExempt || p.Kafka != nil || p.Frames != nil
	isUnspread := p.Spread == record.Spread{} // merged records would no longer be sorted
	return isUnspread && !needsOwnVerdict && !mayConflict && !hasOwnFields
}

// encode builds the entry with one allocation. It copies the records, since Raft takes an entry as one slice.
func (pr *proposal) encode() []byte {
	if pr.payload != nil {
		return pr.payload
	}
	batches := 0
	for range pr.merges {
		batches++
	}
	out := entry.BeginData(make([]byte, 0, 1+binary.MaxVarintLen32+pr.size-pr.saved), batches)
	for merged := range pr.merges {
		out = appendMerged(out, merged)
	}
	return out
}

// appendMerged appends neighbours as one batch.
func appendMerged(out []byte, merged []*PendingBatch) []byte {
	if merged[0].isProgress() {
		return merged[0].progress.appendTo(out)
	}
	h := merged[0].batch.stored()
	extra := 0
	for _, p := range merged[1:] {
		h.Count += p.batch.Count
		h.Timestamp = max(h.Timestamp, p.batch.Timestamp)
		extra += len(p.batch.Parts[0].Records)
	}
	if len(merged) > 1 {
		h.Parts = []record.Part{h.Parts[0]}
		h.Parts[0].Count = h.Count
	}
	out = entry.BeginParts(out, &h, extra)
	for _, p := range merged[1:] {
		out = append(out, p.batch.Parts[0].Records...)
	}
	return out
}

// traceProposal notes the time for the batches that are traced.
func (pr *proposal) traceProposal() {
	for _, p := range pr.waiting {
		if p.batch.Commit != nil {
			p.batch.Commit.ProposedAt = time.Now()
		}
	}
}

// traceCommit notes the commit for traces. It runs when the entry is applied, and before any producer
// hears of it.
func (pr *proposal) traceCommit(index, term uint64) {
	for _, p := range pr.waiting {
		if c := p.batch.Commit; c != nil {
			c.AppliedAt = time.Now()
			c.Index = index
			c.Term = term
			c.Batches = len(pr.waiting)
		}
	}
}

// decide passes the outcomes of an applied entry to the batches that wait for it. next is the position after the
// entry.
func (pr *proposal) decide(outcomes []machine.Outcome, next record.Position) {
	for merged := range pr.merges {
		var base record.Offset
		for _, p := range merged {
			p.decide(outcomes[0], base, next)
			base += record.Offset(p.batch.Count)
			p.batch.sorted = nil
			if !slices.ContainsFunc(p.batch.Parts, hasRequestID) {
				p.batch.Parts = nil // no comparison needs the records, and a slow client may hold p for long
			}
		}
		outcomes = outcomes[1:]
	}
}

// fail ends all batches with err.
func (pr *proposal) fail(err error) {
	for _, p := range pr.waiting {
		p.err = err
	}
	close(pr.done)
}
