package mirror

import (
	"context"
	"errors"
	"maps"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file has what a stream does about deleted records.

// minHoleBytes is about what a hole and the batch after it cost. If the holes in a batch would outweigh it, the stream sends
// the finished jobs in their place, so that no message gets too large.
const minHoleBytes = 2 * (entry.CopyOverhead + record.MaxStoredName)

// current returns a topic as it is now. It is zero if the topic was deleted.
func (r *mirrorStream) current(id uint64) (catalog.Topic, error) {
	t, err := r.s.Catalog.FindID(id)
	if errors.Is(err, catalog.ErrNotFound) {
		return catalog.Topic{}, nil
	}
	return t, err
}

// checkGaps fails if the scanner may have skipped wanted records since a position. A topic's next batch would show that
// too, but only after the target has later records of other topics. Records leave the files only with a new view.
func (r *mirrorStream) checkGaps(resp *nodev1.ReadResponse, since record.Position) error {
	v := r.s.Catalog.View()
	if v == r.checked || since >= v.LogFloor() {
		return nil
	}
	for id, w := range r.wanted {
		if w == nil {
			continue
		}
		t, err := r.current(id)
		if err == nil && t.HasKeys() {
			err = r.checkCompaction(resp, &t, w)
		}
		if err != nil {
			return err
		}
		next := t.Gaps().Pass(w.next)
		if w.gaps != nodev1.GapRule_GAP_RULE_UNSPECIFIED || next >= t.Next || max(t.Floor, v.Lowest) <= since {
			continue
		}
		if lowest, err := r.s.Catalog.Records.ReadableFrom(t, next); err != nil || next < lowest {
			// If the stream continued, the target would no longer have a prefix of the source's log (R5).
			return r.s.Catalog.Records.OutOfRange(t, w.next)
		}
	}
	r.checked = v
	return nil
}

// followFloor moves w to its topic's lowest offset, unless that would skip pinned records.
func (r *mirrorStream) followFloor(id uint64, w *wantedTopic) error {
	t, err := r.current(id)
	if err != nil || t.ID == 0 {
		return err
	}
	lowest, err := r.s.Catalog.Records.Lowest(t.WithPins())
	w.next = max(w.next, lowest)
	return err
}

// openFills moves the stream back to the oldest retained record that a fill lacks.
func (r *mirrorStream) openFills(ctx context.Context) error {
	if len(r.fills) == 0 {
		return nil
	}
	m, err := r.s.Catalog.Moment(ctx)
	for _, t := range m.Topics {
		if rule := r.fills[t.ID]; rule != nil && err == nil {
			*rule = t.Rule(machine.QueuesOf(t.Name, m.Consumers))
			err = r.rewindToPin(t, rule)
		}
	}
	return err
}

func (r *mirrorStream) rewindToPin(t catalog.Topic, rule *manifest.Rule) error {
	next := r.wanted[t.ID].next
	if t.HasPins() {
		for pinned := range rule.Pinned(manifest.Range{From: next, To: t.Next}) {
			return r.rewind(t.WithPins(), pinned.From)
		}
	}
	return r.rewind(t, next)
}

// addRetained adds the retained records of b to resp, with holes before them.
func (r *mirrorStream) addRetained(ctx context.Context, resp *nodev1.ReadResponse, w *wantedTopic, b *pack.Batch) error {
	if len(b.Records) == 0 { // this cluster's own hole
		return nil
	}
	ranges := r.fills[b.Topic].Retained(nil, &b.Batch)
	if n := len(ranges); n > 1 && n*minHoleBytes > len(b.Records) {
		ranges = []manifest.Range{{From: ranges[0].From, To: ranges[n-1].To}}
	}
	for _, kept := range ranges {
		if kept.To <= w.next {
			continue
		}
		if err := r.addHole(resp, kept.From, b); err != nil {
			return err
		}
		if err := r.addRecords(ctx, resp, w, b, kept.To); err != nil {
			return err
		}
	}
	return nil
}

// addLastHoles adds the holes that no record follows. They carry the time of the topic's last record, which the mirror compares.
// Compaction leaves such holes only in packs, so the stream looks for them when it has passed the packs since a position.
func (r *mirrorStream) addLastHoles(resp *nodev1.ReadResponse, since record.Position) error {
	ids := maps.Keys(r.fills)
	at := r.scanner.Position()
	if packed := r.s.Catalog.View().Packed; since < packed && packed <= at {
		ids = maps.Keys(r.wanted)
	}
	for id := range ids {
		t, err := r.current(id)
		if err != nil {
			return err
		}
		takesHoles := r.fills[id] != nil || r.wanted[id] != nil && (t.HasKeys() || t.Transactions.IsUsed)
		// While records of the topic lie ahead of the scanner, a hole up to its end would replace them.
		if !takesHoles || t.PositionAfter > at {
			continue
		}
		last := &pack.Batch{Topic: id, Index: 1, Batch: record.Batch{Timestamp: t.LastWrite}}
		if err := r.addHole(resp, t.Next, last); err != nil {
			return err
		}
	}
	return nil
}

// addHole moves a topic forward to an offset. Only a fill may pass offsets below the floor, and only a copy with keys or
// transactions the others.
// The holes get the time and the index of next.
func (r *mirrorStream) addHole(resp *nodev1.ReadResponse, to record.Offset, next *pack.Batch) error {
	w := r.wanted[next.Topic]
	if to <= w.next {
		return nil
	}
	t, err := r.s.Catalog.FindID(next.Topic)
	if err != nil {
		return err
	}
	for from, end := range t.Gaps().Outside(w.next, to) {
		r.passGap(resp, &t, from)
		if err := r.addHoleBetweenGaps(resp, t, end, next); err != nil {
			return err
		}
	}
	r.passGap(resp, &t, to)
	return nil
}

// passGap moves a topic over a gap that ends at an offset, if any. No batch stands for it: the target has it from a binding. The
// announcement lets the mirror check that it has bound this gap.
func (r *mirrorStream) passGap(resp *nodev1.ReadResponse, t *catalog.Topic, end record.Offset) {
	if w := r.wanted[t.ID]; w.next < end {
		w.next = end
		resp.Topics = append(resp.Topics, settingsOf(t))
	}
}

// addHoleBetweenGaps is addHole for offsets that have had records.
func (r *mirrorStream) addHoleBetweenGaps(resp *nodev1.ReadResponse, t catalog.Topic, to record.Offset, next *pack.Batch) error {
	w := r.wanted[t.ID]
	lowest, err := r.s.Catalog.Records.Lowest(t)
	switch isFill := w.gaps == nodev1.GapRule_GAP_RULE_HOLES; {
	case err != nil:
		return err
	case isFill && to > lowest && !t.HasKeys() && !t.Transactions.IsUsed:
		// In this topic, every record above the floor exists. A hole would drop it from the copy permanently.
		return catalog.ErrRestoring
	case w.next < lowest && !isFill, to > lowest && !w.hasKeys && (t.HasKeys() || !t.Transactions.IsUsed):
		return r.s.Catalog.Records.OutOfRange(t, w.next)
	}
	var transaction *nodev1.OpenTransaction
	if t.Transactions.IsUsed {
		transaction = new(nodev1.OpenTransaction)
	}
	// The target must learn of the compaction before it gets the holes, or its copy would look complete (R9).
	if err := r.checkCompaction(resp, &t, w); err != nil {
		return err
	}
	add := func(to record.Offset, index uint64) {
		for p := range entry.Holes(w.name, w.next, to) {
			resp.Batches = append(resp.Batches, &nodev1.MirrorBatch{
				Topic: w.name, TopicId: t.ID, FirstOffset: uint64(p.Expected), Count: p.Count, Timestamp: next.Timestamp, Index: index,
				Transaction: transaction,
			})
		}
		w.next = max(w.next, to)
	}
	add(min(to, lowest), 0)
	add(to, next.Index)
	return nil
}
