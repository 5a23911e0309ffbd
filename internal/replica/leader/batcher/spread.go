package batcher

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// The leader chooses the partitions for a topic's bare name. Batch.Parts keep the client's order, by which retries are
// compared and results are listed. Only the entry has the records sorted.

// Spread divides each part for the bare name of a topic with several partitions. The records must not change afterwards.
func (b *Batch) Spread(topics *catalog.Catalog) {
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

// pieceBytes returns at least what pieces and echoes add to a mirror's request. It refuses a batch with more than a
// mirror could copy. A proxy then resends its requests one by one.
func (b *Batch) pieceBytes() (int, error) {
	var pieces, size int
	for i := range b.Parts {
		if p := &b.Parts[i]; p.IsSpread() && !p.Refused {
			n := b.maxPieces(p)
			pieces += n
			size += n * bytesPerPiece(p)
		}
	}
	for _, e := range b.Echoes {
		pieces++
		size += bytesPerPiece(&b.Parts[e.Part]) + len(e.Records)
	}
	if size > maxPieceBytes {
		return 0, &record.InvalidError{Field: "parts", Why: fmt.Sprintf(
			"their partitions add up to %d, and with these names the limit is %d; use one part for each topic, or split the batch", pieces, maxPieceBytes/(size/pieces+1))}
	}
	return size, nil
}

func bytesPerPiece(p *record.Part) int { return pieceOverhead + len(p.Topic) + len(":999") }

// maxPieces returns a bound on the pieces of p. It hashes the keys only in a batch that could exceed the limit.
func (b *Batch) maxPieces(p *record.Part) int {
	const safePieces = maxPieceBytes / 2 / (pieceOverhead + record.MaxStoredName)
	bound := min(int(p.Count), int(p.Spread.Partitions))
	if b.Count <= safePieces || len(b.Parts) == 1 {
		return bound
	}
	reached := make(map[int]bool, bound)
	for partition := range p.Spread.Assign(p.Records) {
		reached[partition] = true
	}
	return len(reached)
}

// piece is the records that a part has for one partition.
type piece struct {
	partition uint32
	count     record.Offset
	records   []byte // only for a restored part
}

// unlocatedPart is a retried part of which the machine knows only the position.
type unlocatedPart struct {
	index    int // in its batch
	from, to int // its group
	topic    string
	position record.Position
	pieces   []piece

	isRestored bool          // the position is void
	first      record.Offset // of the first piece of a restored part
}

// spreadResult returns the result of part i, which is in the log. Its group is [from, to), and base is as for decide.
func (p *PendingBatch) spreadResult(from, to, i int, o machine.PartOutcome, base record.Offset) PartResult {
	// If the locations cannot be told, a refusal would make the client append the records again.
	unknown := PartResult{Err: apierr.OutcomeUnknown{}}
	part := &p.batch.Parts[i]
	if part.Refused || o.Spread.Partitions > 1 && !p.batch.ReadsLocations {
		return unknown
	}
	// copyRecords keeps only the frames of a part that is not spread, but its topic may have grown since.
	if entry.DecodeRecords(part) != nil {
		return unknown
	}
	r := PartResult{Locations: make([]record.Location, 0, part.Count), Duplicate: o.Verdict != machine.Accepted, Resent: o.Verdict == machine.Repeated}
	counts := make(map[int]record.Offset)
	records := make(map[int][]byte)
	for partition, rec := range p.batch.spreadOf(from, o.Spread.Partitions).Assign(part.Records) {
		if o.Spread.IsRestored {
			records[partition] = append(records[partition], rec...)
		}
		r.Locations = append(r.Locations, record.Location{Partition: uint32(partition), Offset: base + counts[partition]})
		counts[partition]++
	}
	pieces := make([]piece, 0, len(counts))
	for _, partition := range slices.Sorted(maps.Keys(counts)) {
		pieces = append(pieces, piece{uint32(partition), counts[partition], records[partition]})
	}
	switch len(o.Spread.Offsets) {
	case 0:
		// Reading a pack for each piece here would delay the responses of all writers.
		p.unlocated = append(p.unlocated, unlocatedPart{
			index: i, from: from, to: to, topic: part.Topic, position: o.Position, pieces: pieces, isRestored: o.Spread.IsRestored, first: o.Offset,
		})
	case len(pieces):
		addOffsets(&r, pieces, o.Spread.Offsets)
	default:
		return unknown
	}
	return r
}

// addOffsets completes the locations, which so far count from the start of their pieces.
func addOffsets(p *PartResult, pieces []piece, offsets []record.Offset) {
	byPartition := func(x piece, partition uint32) int { return cmp.Compare(x.partition, partition) }
	for i := range p.Locations {
		n, _ := slices.BinarySearchFunc(pieces, p.Locations[i].Partition, byPartition)
		p.Locations[i].Offset += offsets[n]
	}
	p.Offset = p.Locations[0].Offset
}

// locateSpread completes the results of the unlocated parts.
func (p *PendingBatch) locateSpread() {
	for _, u := range p.unlocated {
		r := &p.res.Parts[u.index]
		if r.Err != nil {
			continue
		}
		if offsets, ok := p.batcher.locatePieces(&u); ok {
			addOffsets(r, u.pieces, offsets)
			continue
		}
		for i := u.from; i < u.to; i++ {
			p.res.Parts[i] = PartResult{Err: apierr.OutcomeUnknown{}}
		}
	}
}

// locatePieces returns the offsets of the pieces of a part. It goes on after a failure, so that one attempt asks the bucket for
// all that the next one needs.
func (b *Batcher) locatePieces(u *unlocatedPart) (offsets []record.Offset, ok bool) {
	if u.isRestored {
		return b.locateRestored(u)
	}
	at := u.position
	for _, x := range u.pieces {
		offset, isFound := b.loggedOffset(at)
		if !isFound {
			offset, isFound = b.cfg.Topics.Records.PieceOffset(record.RowName(u.topic, int(x.partition)), at, x.count)
		}
		if isFound {
			offsets = append(offsets, offset)
		}
		at += record.Position(x.count)
	}
	return offsets, len(offsets) == len(u.pieces)
}
