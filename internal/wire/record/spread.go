package record

import (
	"iter"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

// Location is where a record is in a topic with several partitions.
type Location struct {
	Partition uint32
	Offset    Offset
}

// Spread says how the records of a part divide among the partitions of its topic. With the zero value, all go to Part.Topic.
type Spread struct {
	Partitions uint16 // the count that the leader has seen, if there were several
	Keyless    uint16 // the partition of the records without a key
	// IsDeclined says that the leader has seen several partitions, but that the writer would not learn where its records went.
	IsDeclined bool
}

// partitionOf decides offsets on every node, so its results must never change.
func (s Spread) partitionOf(rec []byte) int {
	key := KeyField(rec)
	if len(key) == 0 && nullsOf(rec).HasNullKey { // Java hashes an empty key
		return int(s.Keyless)
	}
	return PartitionOfKey(key, int(s.Partitions))
}

// Assign yields the partition of each record of a batch, and the record with its length. s must have partitions.
func (s Spread) Assign(records []byte) iter.Seq2[int, []byte] {
	return func(yield func(int, []byte) bool) {
		for left := records; len(left) > 0; {
			rec, rest, _ := Cut(left) // an error leaves no rest
			if !yield(s.partitionOf(rec), left[:len(left)-len(rest)]) {
				return
			}
			left = rest
		}
	}
}

// Sort returns a copy of a batch's records, sorted by partition. The records of one partition keep their order.
func (s Spread) Sort(records []byte) []byte {
	starts := make([]int, s.Partitions+1)
	for partition, rec := range s.Assign(records) {
		starts[partition+1] += len(rec)
	}
	for partition := range s.Partitions {
		starts[partition+1] += starts[partition]
	}
	sorted := make([]byte, len(records))
	for partition, rec := range s.Assign(records) {
		starts[partition] += copy(sorted[starts[partition]:], rec)
	}
	return sorted
}

// IsSpread reports whether the leader has divided the part's records among partitions.
func (p *Part) IsSpread() bool { return p.Spread.Partitions > 0 }

// Pieces yields a part for each run of p's records that go to one partition, with the run's byte offset in p.Records,
// or in its frames if it has any. Each is joined to the one before it. A part that is not spread is its own only piece.
func (p *Part) Pieces(yield func(at uint32, piece Part) bool) {
	if !p.IsSpread() {
		yield(0, *p)
		return
	}
	piece := *p
	piece.Spread = Spread{}
	piece.NamesPartition = true
	if p.Frames != nil {
		p.framePieces(piece, yield)
		return
	}
	piece.Count = 0
	var from, to, current int
	flush := func() bool {
		piece.Topic = RowName(p.Topic, current)
		piece.Records = p.Records[from:to:to]
		return yield(uint32(from), piece)
	}
	for partition, rec := range p.Spread.Assign(p.Records) {
		if piece.Count > 0 && partition != current {
			if !flush() {
				return
			}
			piece.Count = 0
			piece.join()
			from = to
		}
		current = partition
		piece.Count++
		to += len(rec)
	}
	flush()
}

// framePieces is Pieces for a compressed part, whose frames are its pieces. piece has the fields of the first.
func (p *Part) framePieces(piece Part, yield func(at uint32, piece Part) bool) {
	var at uint32
	rest := p.Records
	for i := range p.Frames {
		frame := &p.Frames[i]
		piece.Topic = RowName(p.Topic, int(frame.Partition))
		piece.Count = frame.Count
		piece.Frames = p.Frames[i : i+1 : i+1]
		if p.Records != nil {
			piece.Records, rest = rest[:frame.Size:frame.Size], rest[frame.Size:]
		}
		if !yield(at, piece) {
			return
		}
		at += uint32(len(frame.Data))
		piece.join()
	}
}

// join makes p a later part of its group.
func (p *Part) join() {
	p.Joined = true
	p.Key = Key{}
	p.Done = nil
}

// HasPartitionName reports whether the writer has named a partition.
func (p *Part) HasPartitionName() bool { return p.NamesPartition || strings.Contains(p.Topic, ":") }

// MeansOnePartition reports whether p is for the row p.Topic, rather than for a topic of that name as a whole. done
// is that of its group, or nil. A periodic job and a redriven letter belong to the partition of their queue.
func (p *Part) MeansOnePartition(done *Mark) bool {
	switch {
	case p.HasPartitionName():
		return true
	case done == nil:
		return false
	}
	return done.Action == Tick || done.IsRedrive() && done.Topic == p.Topic+DeadSuffix
}

// NeedsOnePartition reports whether p has a condition or a sequence that holds only within one partition.
func (p *Part) NeedsOnePartition() bool {
	return p.Conditional || p.If != nil && !p.If.IsWhole || p.Kafka != nil
}

// MaxProducedPartition is the most that AppendProducedPartition appends.
const MaxProducedPartition = 3

// AppendProducedPartition adds the field "partition" to a log.v1.ProduceResponse or DeleteKeyResponse, if its record has a location.
func AppendProducedPartition(b []byte, locations []Location) []byte {
	const field = 3
	if len(locations) == 0 {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), uint64(locations[0].Partition))
}
