package dispatch

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// namesPartitions reports whether a receipt is of a partition above 0. Receipts decide that, not the count, which this node may
// have yet to learn.
func namesPartitions(receipts []string) bool {
	return slices.ContainsFunc(receipts, func(receipt string) bool { return strings.Contains(receipt, ":") })
}

// spansPartitions reports whether f concerns other rows than that of its queue.
func (d *Dispatcher) spansPartitions(f *Finish) bool {
	if !f.IsBare {
		return false
	}
	return namesPartitions(f.Receipts) || f.Next > 0 && d.topics.Partitions(f.Queue.Topic) > 1
}

// splitReceipts parses the receipts of a bare topic, and groups them by partition.
func splitReceipts(name record.Consumer, receipts []string) (parts []*Finish, _ error) {
	if err := cmp.Or(name.Check(), entry.CheckCount("receipts", len(receipts))); err != nil {
		return nil, err
	}
	byRow := make(map[string]*Finish)
	for i, receipt := range receipts {
		row, _, _ := strings.Cut(receipt, "~")
		m, err := inPartition(name, partitionOf(row)).ParseToken("receipts", receipt)
		if err != nil {
			return nil, err
		}
		part := byRow[row]
		if part == nil {
			part = &Finish{Queue: m.Consumer}
			byRow[row] = part
			parts = append(parts, part)
		}
		part.marks = append(part.marks, m)
		part.indexes = append(part.indexes, i)
	}
	return parts, nil
}

// joinVerdicts returns the verdicts of the parts in the order of the call's receipts.
func joinVerdicts(parts []*Finish, receipts int) ([]machine.Verdict, error) {
	verdicts := make([]machine.Verdict, receipts)
	for _, part := range parts {
		if part.Err != nil {
			return nil, part.Err
		}
		for i, v := range part.Verdicts {
			verdicts[part.indexes[i]] = v
		}
	}
	return verdicts, nil
}

// AckAny is Ack for a bare topic, with receipts of any of its partitions. The lease is the shortest of theirs.
func (d *Dispatcher) AckAny(ctx context.Context, name record.Consumer, a Ack) ([]machine.Verdict, time.Duration, error) {
	if !namesPartitions(a.Receipts) {
		return d.Ack(ctx, name, a)
	}
	parts, err := splitReceipts(name, a.Receipts)
	if err != nil {
		return nil, 0, err
	}
	leases := make([]time.Duration, len(parts))
	err = inParallel(len(parts), func(i int) (err error) {
		own := a
		own.Receipts = nil
		for _, index := range parts[i].indexes {
			own.Receipts = append(own.Receipts, a.Receipts[index])
		}
		parts[i].Verdicts, leases[i], err = d.Ack(ctx, parts[i].Queue, own)
		return err
	})
	if err != nil {
		return nil, 0, err
	}
	verdicts, err := joinVerdicts(parts, len(a.Receipts))
	return verdicts, slices.Min(leases), err
}

// partsOf returns the parts of several calls. Those of one queue are neighbours, so they share a round.
func partsOf(whole []*Finish) (parts []*Finish) {
	for _, f := range whole {
		parts = append(parts, f.parts...)
	}
	slices.SortStableFunc(parts, func(a, b *Finish) int { return a.Queue.Compare(b.Queue) })
	return parts
}

// pickAnywhere proposes the next leases right behind the Done marks, so that a worker waits for one commit.
func (g *finishGroup) pickAnywhere(whole []*Finish) {
	for _, f := range whole {
		if f.rc == nil || slices.ContainsFunc(f.parts, func(part *Finish) bool { return part.Err != nil }) {
			continue
		}
		for _, part := range f.parts {
			g.t.topics.Consumers.Note(part.Queue) // its finishing leases no longer count against max_in_flight
		}
		g.pickWhole(f)
	}
}

// pickWhole is finishGroup.pick where other partitions matter. After a failure the worker gets no jobs, and its Receive reports why.
func (g *finishGroup) pickWhole(f *Finish) {
	f.round = nil
	if g.bytesLeft <= 0 { // the pick would take every partition for idle
		return
	}
	f.rc.q.mu.Lock()
	f.rc.q.dismiss(f.rc.worker)
	f.rc.q.mu.Unlock()
	f.rc.maxBytes = g.bytesLeft
	switch p, expired, err := f.rc.propose(); {
	case err != nil:
	case expired != nil:
		g.expired = append(g.expired, expired)
	default:
		f.pick = p
		f.round = p.round
		g.bytesLeft -= p.bytes
	}
}

// join takes over the outcome of the parts, and awaits the next leases.
func (f *Finish) join(ctx context.Context) {
	f.Verdicts, f.Err = joinVerdicts(f.parts, len(f.Receipts))
	if f.pick == nil {
		return
	}
	// No job leaves before its lease is committed (Q1). Without a pick, pickAfterCommit tries again.
	if err := f.round.await(ctx); err != nil || len(f.pick.deliveries) == 0 {
		f.pick = nil
	}
}
