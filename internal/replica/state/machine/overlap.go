package machine

import (
	"hash/crc32"
	"hash/fnv"
	"iter"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file tracks where the partitions of a topic may share keys, and where one may have lost a key's newest record (K4).

// partitioners are the ways in which common clients choose a key's partition. They are part of the format.
var partitioners = [...]func(key []byte, count int) int{record.PartitionOfKey, librdkafkaPartition, saramaPartition}

func librdkafkaPartition(key []byte, count int) int {
	return int(crc32.ChecksumIEEE(key) % uint32(count))
}

func saramaPartition(key []byte, count int) int {
	hash := fnv.New32a()
	_, _ = hash.Write(key) // it never fails
	partition := int(int32(hash.Sum32())) % count
	return max(partition, -partition)
}

// strayEnds has, for each partitioner, the position after the newest record that it would have put into another partition.
type strayEnds [len(partitioners)]record.Position

// PartitionKeys is zero unless a topic has several partitions. Without keys it notes only cuts, since keys may come later.
type PartitionKeys struct {
	count     uint32 // of partitions, for which strays holds
	strays    strayEnds
	cutEnd    record.Position // the floor has deleted no record from here on, except after an entry.CutCheck
	echoEnd   record.Position // after the newest echo
	copyIndex uint64          // in partition 0 of a copy: the highest index in the source of any partition's records

	checkedEnd record.Position // the floor after the last cut with an entry.CutCheck

	// DoubtfulBefore is the offset below which this cluster cannot tell whether a record is the newest of its key, because of
	// a checked cut in another partition, or of what happened before or while it was copied.
	DoubtfulBefore record.Offset
	// RevivedBefore is the offset below which a value may have lost its tombstone to a cut in another partition. It is at most
	// DoubtfulBefore, and 0 before format 5.
	RevivedBefore record.Offset
	// These narrow the two offsets down to single values, as in entry.DoubtSet. Only checked cuts set them.
	doubtfulOnly, revivedOnly entry.DoubtRanges
	// isDoubtExact says that each doubtful value has lost a later record of its key for certain. It is false before format 6.
	isDoubtExact bool
	// LateBefore is the offset below which a record may have been copied after newer ones of other partitions.
	LateBefore record.Offset
}

func (p *PartitionKeys) fields(c *row.Codec) {
	row.Int(c, 1, &p.count)
	row.Int(c, 2, &p.cutEnd)
	row.Int(c, 3, &p.copyIndex)
	row.Int(c, 4, &p.DoubtfulBefore)
	row.Int(c, 5, &p.LateBefore)
	row.Int(c, 6, &p.echoEnd)
	for i := range p.strays {
		row.Int(c, protowire.Number(7+i), &p.strays[i])
	}
	row.Int(c, 10, &p.checkedEnd)
	row.Int(c, 11, &p.RevivedBefore)
	c.String(12, (*string)(&p.doubtfulOnly))
	c.String(13, (*string)(&p.revivedOnly))
	c.Bool(14, &p.isDoubtExact)
}

// Doubtful returns the offsets of the values that may not be the newest of their keys.
func (p *PartitionKeys) Doubtful() entry.DoubtSet {
	return entry.DoubtSet{Before: p.DoubtfulBefore, Only: p.doubtfulOnly}
}

// IsReplaced reports whether the value at an offset is known to have lost a later record of its key to a cut.
func (p *PartitionKeys) IsReplaced(offset record.Offset) bool {
	return p.isDoubtExact && p.Doubtful().Has(offset)
}

// Revived returns the offsets of the values that may have lost their tombstones.
func (p *PartitionKeys) Revived() entry.DoubtSet {
	return entry.DoubtSet{Before: p.RevivedBefore, Only: p.revivedOnly}
}

// HasPartitionedKeys reports whether t is one of several partitions with keys.
func (t *Topic) HasPartitionedKeys() bool { return t.HasKeys() && t.Config.IsPartitioned() }

// strays counts all records from before the topic got its keys or its present count.
func (t *Topic) strays() strayEnds {
	ends := t.Keys.Partition.strays
	if t.Keys.Partition.count != t.Config.Partitions {
		for i := range ends {
			ends[i] = max(ends[i], t.PositionAfter)
		}
	}
	return ends
}

// noteStrays precedes the append of records that end at a position.
func (t *Topic) noteStrays(records []byte, end record.Position) {
	if !t.HasPartitionedKeys() {
		return
	}
	p := &t.Keys.Partition
	p.strays = t.strays()
	p.count = t.Config.Partitions
	_, own, _ := record.SplitPartition(t.Name)
	for len(records) > 0 {
		var rec []byte
		rec, records, _ = record.Cut(records)
		key := record.KeyField(rec)
		for i, choose := range partitioners {
			if len(key) > 0 && p.strays[i] < end && choose(key, int(p.count)) != own {
				p.strays[i] = end
			}
		}
	}
}

// noteCut precedes a rise of the floor. The floor alone would not do, since it also rises with a partition's first record.
func (t *Topic) noteCut(floor record.Position) {
	if end := min(floor, t.PositionAfter); t.Config.IsPartitioned() && end > max(t.Floor, t.Keys.Partition.checkedEnd) {
		t.Keys.Partition.cutEnd = end
	}
}

// noteSkip precedes a jump of t's offsets at a position. The skipped records may have had any key.
func (t *Topic) noteSkip(at record.Position) {
	if !t.Config.IsPartitioned() {
		return
	}
	p := &t.Keys.Partition
	p.cutEnd = at
	for i := range p.strays {
		p.strays[i] = at
	}
}

// doubtBefore makes all values below an offset doubtful.
func (k *Keys) doubtBefore(offset record.Offset) { k.doubt(entry.DoubtSet{Before: offset}, false) }

// doubt makes more values doubtful. isExact is as in entry.Doubts.
func (k *Keys) doubt(added entry.DoubtSet, isExact bool) {
	known := k.Partition.Doubtful()
	all := known.Union(added)
	if all != known {
		// Readers leave out the values of an exact doubt. So one guess among them, or one closed gap, would hide a live record.
		hasNoGuess := isExact && (k.Partition.isDoubtExact || all == added)
		k.Partition.isDoubtExact = hasNoGuess && all.RangeCount() < entry.MaxDoubtRanges
	}
	k.Partition.DoubtfulBefore = all.Before
	k.Partition.doubtfulOnly = all.Only
}

// noteCopyOrder follows the append of a copied batch. The records of a partition that catches up get later positions than
// newer records of the others.
func (s *topics) noteCopyOrder(b *entry.Batch) {
	t := s.byName(b.Parts[0].Topic)
	mayNeedOrder := t.HasKeys() || s.Format >= entry.Format5 // the topic may get keys later
	if !mayNeedOrder || !t.Config.IsPartitioned() || b.IsHole() {
		return
	}
	first := s.byName(record.BaseTopic(t.Name))
	if b.SourceIndex() >= first.Keys.Partition.copyIndex {
		s.byID.Edit(first.ID).Keys.Partition.copyIndex = b.SourceIndex()
	} else if OverlapOf(slices.Values(s.rowsOf(first.Name))).End > 0 {
		k := &s.byID.Edit(t.ID).Keys
		k.doubtBefore(t.Next)
		k.Partition.LateBefore = t.Next
	}
}

// Homes are the partitions that the partitioners choose for a key.
type Homes struct {
	count      int
	partitions [len(partitioners)]int
}

// HomesOf returns the homes of a key among count partitions.
func HomesOf(key []byte, count int) Homes {
	h := Homes{count: count}
	for i, choose := range partitioners {
		h.partitions[i] = choose(key, count)
	}
	return h
}

// Excludes reports whether t, the partition with that number, certainly has no readable record of the key.
func (h *Homes) Excludes(t *Topic, number int) bool {
	if t.Keys.Partition.echoEnd > t.Floor {
		// An echo is no stray, but after a checked cut it may be the only tombstone that still hides a value.
		return false
	}
	for i, end := range t.strays() {
		if h.count == t.Config.PartitionCount() && end <= t.Floor && h.partitions[i] != number {
			return true
		}
	}
	return !t.HasRecords()
}

// Overlap sums up the partitions of a topic with keys.
type Overlap struct {
	// End is the position from which one partitioner fits all records but echoes, so that each key has a single partition.
	End record.Position
	// DoubtEnd is the position below which another partition's floor may have deleted a newer record of a key, without a check.
	DoubtEnd record.Position
	// EchoEnd is the position after the newest echo.
	EchoEnd record.Position
}

// OverlapOf takes all partitions of a topic.
func OverlapOf(partitions iter.Seq[*Topic]) (o Overlap) {
	var all strayEnds
	var cutEnd record.Position
	for t := range partitions {
		for i, end := range t.strays() {
			all[i] = max(all[i], end)
		}
		cutEnd = max(cutEnd, t.Keys.Partition.cutEnd)
		o.EchoEnd = max(o.EchoEnd, t.Keys.Partition.echoEnd)
	}
	o.End = slices.Min(all[:])
	o.DoubtEnd = min(o.End, cutEnd)
	return o
}
