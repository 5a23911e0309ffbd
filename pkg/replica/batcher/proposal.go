package batcher

import (
	"encoding/binary"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/machine"
)

// proposal is an entry in flight. Its first batch merges groups[0] of the waiting Pendings, its second the
// next groups[1], and so on.
type proposal struct {
	future  raft.ApplyFuture
	taken   bool // Raft accepted the proposal, as far as the batcher can tell
	waiting []*PendingBatch
	groups  []int
}

// canMerge reports whether two neighbours may be one batch of an entry, with one verdict.
func canMerge(a, b *Batch) bool {
	return a.isPlain() && b.isPlain() && len(a.Parts) == len(b.Parts) &&
		(a.Parts == nil || a.Parts[0].Topic == b.Parts[0].Topic && a.Creator == b.Creator)
}

// isPlain reports whether the batch is records for one topic, and nothing else.
func (b *Batch) isPlain() bool {
	if b.Producer != [16]byte{} || b.Key != (record.Key{}) || len(b.Parts) > 1 || b.Marks != nil {
		return false
	}
	return b.Parts == nil || b.Parts[0].Key == record.Key{} && !b.Parts[0].Conditional && !b.Parts[0].Refused && b.Parts[0].Done == nil
}

// encode builds the entry with one allocation. It copies the records, since Raft takes an
// entry as one slice.
func (pr *proposal) encode() []byte {
	size := 1 + binary.MaxVarintLen32
	for _, p := range pr.waiting {
		size += int(p.size)
	}
	out := entry.BeginData(make([]byte, 0, size), len(pr.groups))
	rest := pr.waiting
	for _, n := range pr.groups {
		group := rest[:n]
		rest = rest[n:]
		first := &group[0].batch
		if first.Marks != nil {
			out = entry.AppendMarks(out, first.Marks...)
			continue
		}
		h := entry.Batch{
			Producer: first.Producer, PrincipalHash: first.PrincipalHash, Epoch: first.Epoch,
			FirstSeq: first.FirstSeq, Key: first.Key, Timestamp: first.Timestamp,
		}
		length := 0
		for _, p := range group {
			h.Count += p.batch.Count
			h.Timestamp = max(h.Timestamp, p.batch.Timestamp)
			length += len(p.batch.Records)
		}
		if first.Parts != nil {
			out = appendParts(out, &h, group)
			continue
		}
		out = entry.AppendHeader(out, &h, length)
		for _, p := range group {
			out = append(out, p.batch.Records...)
			p.batch.Records = nil
		}
	}
	return out
}

// appendParts encodes a group as one batch with the header h, and appends it to out. The group is either one batch
// with parts, or several batches that canMerge accepts.
func appendParts(out []byte, h *entry.Batch, group []*PendingBatch) []byte {
	h.Parts, h.Creator = group[0].batch.Parts, group[0].batch.Creator
	if len(group) == 1 {
		return entry.AppendParts(out, h)
	}
	h.Parts = []record.Part{{Topic: h.Parts[0].Topic, Count: h.Count}}
	pieces := make([][]byte, len(group))
	for i, p := range group {
		pieces[i] = p.batch.Parts[0].Records
	}
	return entry.AppendParts(out, h, pieces...)
}

// traceProposal notes the time for those batches that are traced.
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
			c.AppliedAt, c.Index, c.Term, c.Batches = time.Now(), index, term, len(pr.waiting)
		}
	}
}

// decide passes the outcomes of an applied entry to the batches that wait for it. next is the position after the
// entry.
func (pr *proposal) decide(outcomes []machine.Outcome, next record.Position) {
	rest := pr.waiting
	for i, n := range pr.groups {
		var base record.Offset
		for _, p := range rest[:n] {
			p.decide(outcomes[i], base, next)
			base += record.Offset(p.batch.Count)
		}
		rest = rest[n:]
	}
}
