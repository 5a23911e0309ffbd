package batcher

import (
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// Compress offers the large parts to a function, with their records in the order of the entry. If it returns frames, the
// entry stores those. The records must not change afterwards.
//
// All limits of the batcher still count the size before compression, since nodes may have to decode what they apply.
func (b *Batch) Compress(framesOf func(stored record.Part) []record.Frame) {
	if b.Legacy {
		return
	}
	isCloned := false
	for i := range b.Parts {
		if p := &b.Parts[i]; len(p.Records) < entry.MinCompressedBytes || !entry.CanCompress(p) {
			continue
		}
		stored := b.Parts[i]
		if b.sorted != nil && b.sorted[i] != nil {
			stored.Records = b.sorted[i]
		}
		frames := framesOf(stored)
		if frames == nil {
			continue
		}
		if !isCloned {
			b.Parts = slices.Clone(b.Parts) // they are the caller's
			isCloned = true
		}
		b.Parts[i].Frames = frames
	}
}

// savedBytes returns by how much compression shortens the batch's records.
func (b *Batch) savedBytes() (saved int64) {
	for i := range b.Parts {
		if p := &b.Parts[i]; p.Frames != nil {
			saved += int64(p.RecordBytes() - p.StoredBytes())
		}
	}
	return saved
}
