package catalog

import (
	"iter"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// scanStep is how many bytes of records a scan reads from the log at a time.
const scanStep = 256 << 10

// BatchOf converts a batch of the offset index. The result has neither records nor a done.
func BatchOf(a *commitlog.Applied) pack.Batch {
	b := pack.Batch{
		Batch: record.Batch{First: record.Offset(a.Link.Offset), Position: record.Position(a.FirstOffset), Count: a.Count, Timestamp: a.Timestamp},
		Topic: a.Link.Topic, Index: a.Index, BytesBefore: a.Link.Bytes,
	}
	if b.Topic == 0 { // from before topics were enabled
		b.Topic = record.DefaultTopicID
		b.First = record.Offset(a.FirstOffset)
	}
	return b
}

// Group describes an atomic group that finishes an input, or belongs to a transaction.
type Group struct {
	Done        *record.Mark // nil with a Transaction
	Transaction record.Transaction
	IsCopied    bool
	InputID     uint64 // if IsCopied: see entry.Batch.InputID
}

// storedGroup is the message in pack.Batch.Done. Two batches belong to one group if their Index and Done are equal.
type storedGroup struct {
	Group
	at   uint32 // where in its entry the group begins
	done string
	// A worker's reason may quote its record. So only the dead letter stores it, where an erasure reaches it (S8).
	reasonBytes uint32
}

func (g *storedGroup) fields(c *row.Codec) {
	c.String(1, &g.done)
	row.Int(c, 2, &g.at)
	c.Bool(3, &g.IsCopied)
	row.Int(c, 4, &g.InputID)
	row.Int(c, 5, &g.reasonBytes)
	row.Message(c, 6, &g.Transaction, entry.TransactionFields)
}

// GroupOf returns the group of a batch whose Done is not empty.
func GroupOf(b *pack.Batch) (Group, error) {
	var g storedGroup
	err := row.Read([]byte(b.Done), &g, (*storedGroup).fields)
	if err == nil && g.Transaction == (record.Transaction{}) {
		g.Done, err = entry.DecodeDone([]byte(g.done))
	}
	if err == nil && g.reasonBytes > 0 {
		letter, _, _ := record.Cut(b.Records)
		reason := record.Header(letter, record.HeaderDeadReason)
		g.Done.Reason = string(reason[:min(uint32(len(reason)), g.reasonBytes)])
	}
	return g.Group, err
}

// TransactionOf returns the transaction that has written a batch, or the zero value.
func TransactionOf(b *pack.Batch) (record.Transaction, error) {
	var g storedGroup
	if b.Done == "" {
		return g.Transaction, nil
	}
	err := row.Read([]byte(b.Done), &g, (*storedGroup).fields)
	return g.Transaction, err
}

// logReader reads the log's batches with their dones. One goroutine uses it.
type logReader struct {
	log         Log
	keepsFrames bool // compressed batches stay undecoded

	found   []commitlog.Applied
	batches []pack.Batch
	index   uint64
	dones   map[uint32]string       // of the entry at index, by the byte offsets of its parts
	sums    map[uint32]pack.Summary // likewise of its frames, with keepsFrames
}

// read returns some wanted batches at the positions [from, to), possibly none, and the position at which to continue. The
// slice is valid until the next call. wants sees no records, so unwanted stretches of the log are not read.
func (r *logReader) read(from, to record.Position, wants func(*pack.Batch) bool, buffer func(int) []byte) (_ []pack.Batch, next record.Position, err error) {
	r.found, err = r.log.Batches(r.found[:0], uint64(from), scanStep)
	if err != nil {
		return nil, from, err
	}
	var entries []commitlog.RecordBatch
	r.batches = r.batches[:0]
	next = from
	for i := 0; i < len(r.found) && next < to && (len(r.batches) == 0 || len(entries) > 0); i++ {
		a := &r.found[i]
		n := len(r.batches)
		r.batches = append(r.batches, BatchOf(a))
		b := &r.batches[n]
		next = b.PositionAfter()
		if !wants(b) {
			r.batches = r.batches[:n]
			entries = entries[min(1, len(entries)):]
			continue
		}
		if n == 0 {
			entries, err = r.log.ReadEntries(uint64(max(b.Position, from)), scanStep, buffer)
		}
		if err == nil {
			err = r.complete(b, a, &entries[0], buffer)
		}
		if err != nil {
			return nil, from, err
		}
		if e := &entries[0]; len(e.Records) > entry.MaxBatchBytes {
			return r.finishEntry(*a, e, from, to, wants, buffer)
		}
		entries = entries[1:]
	}
	return r.batches, next, nil
}

// finishEntry ends a read with the batches that follow last in its entry e. Each part of a large Kafka batch would
// otherwise read and verify the whole entry again.
func (r *logReader) finishEntry(last commitlog.Applied, e *commitlog.RecordBatch, from, to record.Position, wants func(*pack.Batch) bool, buffer func(int) []byte) (_ []pack.Batch, next record.Position, err error) {
	next = r.batches[len(r.batches)-1].PositionAfter()
	r.found, err = r.log.Batches(r.found[:0], last.FirstOffset, len(e.Records))
	if err != nil {
		return nil, from, err
	}
	for i := 1; i < len(r.found) && r.found[i].Index == last.Index && next < to; i++ {
		a := &r.found[i]
		b := BatchOf(a)
		next = b.PositionAfter()
		if !wants(&b) {
			continue
		}
		e.FirstOffset = a.FirstOffset
		if err := r.complete(&b, a, e, buffer); err != nil {
			return nil, from, err
		}
		r.batches = append(r.batches, b)
	}
	return r.batches, next, nil
}

// complete gives b, which is the batch a in the entry e, its records and its done. buffer provides the memory for decoding.
func (r *logReader) complete(b *pack.Batch, a *commitlog.Applied, e *commitlog.RecordBatch, buffer func(int) []byte) (err error) {
	if e.FirstOffset != a.FirstOffset || uint64(a.Pos)+uint64(a.Len) > uint64(len(e.Records)) {
		return ErrRestoring // the index was replaced between the two reads
	}
	if a.Link.Topic != 0 && a.Index != r.index {
		r.index, r.dones = 0, nil
		clear(r.sums)
		if err := entry.BatchesAsStored(e.Records, r.note); err != nil {
			return err
		}
		r.index = a.Index
	}
	b.Done = r.dones[a.Pos]
	stored := e.Records[a.Pos:][:a.Len:a.Len]
	if summary, ok := r.sums[a.Pos]; ok && a.Decoded != 0 {
		b.Compressed = &pack.Compressed{Frame: stored, Size: int(a.Decoded), Summary: summary}
		return nil
	}
	b.Records, err = a.Decode(stored, buffer)
	return err
}

func (r *logReader) note(b *entry.Batch) {
	r.noteDones(b)
	if r.keepsFrames {
		r.noteSums(b)
	}
}

func (r *logReader) noteSums(b *entry.Batch) {
	for i := range b.Parts {
		at := b.PartPos[i]
		for _, frame := range b.Parts[i].Frames {
			if r.sums == nil {
				r.sums = make(map[uint32]pack.Summary)
			}
			r.sums[at] = pack.Summary{Sum: frame.Sum, MaxTimestamp: frame.MaxTimestamp, HasUntimed: frame.HasUntimed}
			at += uint32(len(frame.Data))
		}
	}
}

func (r *logReader) noteDones(b *entry.Batch) {
	for from, parts := range record.Groups(b.Parts) {
		g, isStored := storedGroupOf(b, from)
		if !isStored {
			continue
		}
		if r.dones == nil {
			r.dones = make(map[uint32]string)
		}
		stored := string(row.Append(nil, &g, (*storedGroup).fields))
		for i := range parts {
			for at := range parts[i].Pieces {
				r.dones[b.PartPos[from+i]+at] = stored
			}
		}
	}
}

// storedGroupOf returns what packs keep of the group that begins at a part of b, if anything.
func storedGroupOf(b *entry.Batch, from int) (g storedGroup, isStored bool) {
	g.Transaction = b.Transaction(from)
	if g.Transaction != (record.Transaction{}) {
		return g, true
	}
	if b.Parts[from].Done == nil || !entry.IsOutcome(b.Parts[from].Done) {
		return g, false
	}
	g.at = b.PartPos[from]
	done := *b.Parts[from].Done
	if !done.Expired {
		g.reasonBytes = uint32(len(done.Reason))
		done.Reason = ""
	}
	g.done = string(entry.EncodeDone(&done))
	if b.Copied {
		g.IsCopied = true
		g.InputID = b.InputID()
	}
	return g, true
}

// Unpacked yields the log's batches at the positions [from, to) of which the rules retain anything, and ends with the first
// error. A batch is valid until the next.
func (rs *Records) Unpacked(from, to record.Position, rules manifest.Rules) iter.Seq2[*pack.Batch, error] {
	return rs.unpacked(from, to, rules, false)
}

// UnpackedAsStored is like Unpacked, but a compressed batch has Compressed in place of its Records.
func (rs *Records) UnpackedAsStored(from, to record.Position, rules manifest.Rules) iter.Seq2[*pack.Batch, error] {
	return rs.unpacked(from, to, rules, true)
}

func (rs *Records) unpacked(from, to record.Position, rules manifest.Rules, keepsFrames bool) iter.Seq2[*pack.Batch, error] {
	return func(yield func(*pack.Batch, error) bool) {
		var memory []byte
		buffer := growing(&memory)
		var ranges []manifest.Range
		wants := func(b *pack.Batch) bool {
			rule := rules(b.Topic)
			ranges = rule.Retained(ranges[:0], &b.Batch)
			return len(ranges) > 0
		}
		r := logReader{log: rs.c.log, keepsFrames: keepsFrames}
		for at := from; at < to; {
			memory = memory[:0]
			batches, next, err := r.read(at, to, wants, buffer)
			at = next
			if err != nil {
				yield(nil, err)
				return
			}
			for i := range batches {
				if !yield(&batches[i], nil) {
					return
				}
			}
		}
	}
}

// growing returns a function that provides memory at the end of a buffer.
func growing(memory *[]byte) func(int) []byte {
	return func(n int) []byte {
		*memory = slices.Grow(*memory, n)[:len(*memory)+n]
		return (*memory)[len(*memory)-n:]
	}
}
