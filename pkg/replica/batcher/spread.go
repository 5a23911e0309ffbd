package batcher

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/machine"
)

// The leader chooses the partitions for a topic's bare name. Batch.Parts keep the client's order, by which retries are
// compared and results are listed. Only the entry has the records sorted.

// Spread divides each part for the bare name of a topic with several partitions. The records must not change afterwards.
func (b *Batch) Spread(topics Topics) {
	if b.Legacy {
		return
	}
	isCloned := false
	for from, group := range record.Groups(b.Parts) {
		for i := range group {
			p := &group[i]
			if p.Refused || p.NeedsOnePartition() || p.MeansOnePartition(group[0].Done) {
				continue
			}
			t, _ := topics.Find(p.Topic)
			if !t.Config.IsPartitioned() {
				continue
			}
			if !isCloned {
				b.Parts = slices.Clone(b.Parts) // they are the caller's
				b.nonce = rand.Uint64()
				isCloned = true
			}
			b.spreadPart(from, from+i, uint16(t.Config.Partitions))
		}
	}
}

func (b *Batch) spreadPart(from, i int, partitions uint16) {
	p := &b.Parts[i]
	if !b.ReadsLocations {
		// The refusal is left to the state machine, which may know the part from before the growth.
		p.Spread.IsDeclined = true
		return
	}
	p.Spread = b.spreadOf(from, partitions)
	if p.Count == 1 {
		return
	}
	if b.sorted == nil {
		b.sorted = make([][]byte, len(b.Parts))
	}
	b.sorted[i] = p.Spread.Sort(p.Records)
}

// spreadOf returns how the group that begins at the part from divides among so many partitions. Leaders of all versions must
// get the same result for a retry, or they would report other partitions than its records have.
func (b *Batch) spreadOf(from int, partitions uint16) record.Spread {
	choice := b.nonce
	switch first := &b.Parts[from]; {
	case hasRequestID(*first):
		choice = xxhash.Sum64(first.Key[:])
	case b.Producer != [16]byte{}:
		choice = combine(xxhash.Sum64(b.Producer[:]), uint64(b.Epoch), b.FirstSeq, uint64(from))
	}
	return record.Spread{Partitions: partitions, Keyless: uint16(choice % uint64(partitions))}
}

// storedParts returns the parts as an entry holds them.
func (b *Batch) storedParts() []record.Part {
	if b.sorted == nil {
		return b.Parts
	}
	parts := slices.Clone(b.Parts)
	for i, records := range b.sorted {
		if records != nil && !parts[i].Refused {
			parts[i].Records = records
		}
	}
	return parts
}

// A mirror copies a batch with one request of at most 4 MiB, in which each piece has its topic's name and pieceOverhead.
const (
	pieceOverhead = 64
	maxPieceBytes = 3 << 19
)

// checkPieces refuses a batch with more pieces than a mirror could copy. A proxy then resends its requests one by one.
func (b *Batch) checkPieces() error {
	if b.sorted == nil || b.Count <= maxPieceBytes/(pieceOverhead+record.MaxStoredName) {
		return nil
	}
	var pieces, size int
	for _, p := range b.storedParts() {
		for _, piece := range p.Pieces {
			pieces++
			size += pieceOverhead + len(piece.Topic)
		}
	}
	if size > maxPieceBytes {
		return &record.InvalidError{Field: "parts", Why: fmt.Sprintf(
			"their partitions add up to %d, and with these names the limit is %d; use one part for each topic, or split the batch", pieces, maxPieceBytes/(size/pieces+1))}
	}
	return nil
}

// spreadResult returns the result of part i, which is in the log. Its group begins at from, and base is as for decide.
func (p *PendingBatch) spreadResult(from, i int, o machine.PartOutcome, base record.Offset) PartResult {
	// If the locations cannot be told, a refusal would make the client append the records again.
	unknown := PartResult{Err: ErrOutcomeUnknown}
	part := &p.batch.Parts[i]
	if part.Refused || o.Spread.Partitions > 1 && !p.batch.ReadsLocations {
		return unknown
	}
	locations := make([]record.Location, 0, part.Count) // at first with offsets within the pieces
	counts := make(map[int]record.Offset)
	for partition := range p.batch.spreadOf(from, o.Spread.Partitions).Assign(part.Records) {
		locations = append(locations, record.Location{Partition: uint32(partition), Offset: counts[partition]})
		counts[partition]++
	}
	partitions := slices.Sorted(maps.Keys(counts))
	offsets := o.Spread.Offsets
	if o.Verdict == machine.Repeated {
		offsets = p.batcher.locatePieces(part.Topic, o.Position, partitions, counts)
	}
	if len(offsets) != len(partitions) {
		return unknown
	}
	for n := range locations {
		piece, _ := slices.BinarySearch(partitions, int(locations[n].Partition))
		locations[n].Offset += offsets[piece] + base
	}
	return PartResult{Offset: locations[0].Offset, Locations: locations, Duplicate: o.Verdict != machine.Accepted, Resent: o.Verdict == machine.Repeated}
}

// locatePieces returns the offsets of the pieces of a part that begins at a position, or nil if one of them is gone.
func (b *Batcher) locatePieces(topic string, at record.Position, partitions []int, counts map[int]record.Offset) (offsets []record.Offset) {
	for _, partition := range partitions {
		offset, ok := b.loggedOffset(at)
		if !ok {
			offset, ok = b.cfg.Topics.PackedOffset(record.RowName(topic, partition), at)
		}
		if !ok {
			return nil
		}
		offsets = append(offsets, offset)
		at += record.Position(counts[partition])
	}
	return offsets
}
