package pack

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

// digest is a checksum of some batches, by which a verification compares a task's input with its output. It is a sum of
// hashes, so the log's order and a pack's order give the same result.
type digest struct {
	sum     uint64
	isWrong bool // something is inconsistent, whatever the sum is
}

func (d *digest) add(other digest) {
	d.sum += other.sum
	d.isWrong = d.isWrong || other.isWrong
}

// addBatch adds a batch that has already passed the rule's filter. In a topic with keys it hashes each record alone.
func (d *digest) addBatch(b *Batch, rule *manifest.Rule) {
	piece := *b
	if rule.Keys != record.NoKeys && rule.Aborted.Has(b.Topic, b.First) {
		// The leader may have split the batch before its abort.
		piece.Count = 1
		for ; piece.First < b.Next(); piece.First, piece.Position = piece.Next(), piece.PositionAfter() {
			d.addHash(&piece)
		}
		return
	}
	if rule.Keys == record.NoKeys || b.Count == 1 || b.IsHole() {
		d.addHash(b)
		return
	}
	piece.split(1, d.addHash)    // the two sides may have split it differently
	if piece.First != b.Next() { // the hashes of single records do not cover the batch's count
		d.isWrong = true
	}
}

func (d *digest) addHash(b *Batch) {
	var records uint64
	if b.Compressed != nil {
		records = b.Compressed.Sum
	} else {
		records = xxhash.Sum64(b.Records)
	}
	d.sum += hashOf(b.Topic, uint64(b.First), uint64(b.Position), uint64(b.Count), uint64(b.Timestamp), b.Index, b.BytesBefore,
		xxhash.Sum64String(b.Done), records)
}

func (s *Span) hash() uint64 {
	return hashOf(s.Topic, uint64(s.First), uint64(s.Next), uint64(s.Position), uint64(s.End), s.Count, uint64(s.Newest), s.BytesBefore)
}

func hashOf(numbers ...uint64) uint64 {
	b := make([]byte, 0, 72)
	for _, n := range numbers {
		b = binary.LittleEndian.AppendUint64(b, n)
	}
	return xxhash.Sum64(b)
}
