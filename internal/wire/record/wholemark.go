package record

import (
	"encoding/binary"
	"iter"
)

// Whole makes a cursor's token cover all partitions of its topic. The rest of the mark names the last record, or the end of a
// hole. Its epoch is that of the whole cursor, which changes with the epoch of any partition.
type Whole struct {
	IsSet bool
	// A batch begins in this partition, with the record before AfterFirst. AfterFirst is 0 for a single record.
	FirstPartition uint16
	// Reader tells the callers that take turns at the cursor apart. It is 0 in a stream's tokens.
	Reader     uint32
	Position   Position // the reader has got all records below it
	AfterFirst Offset
}

// Others has the marks that a topic token stands for in the other partitions that lag behind it. It is a string, so that marks stay
// comparable. Each mark is four uvarints:
//
//	partition | its epoch XOR that of the main mark | offset | span
type Others string

// AppendOther appends the mark of a further partition of m's cursor to the bytes of m.Others. Partitions must ascend.
func (m *Mark) AppendOther(others []byte, other *Mark) []byte {
	_, partition, _ := SplitPartition(other.Topic)
	for _, n := range [...]uint64{uint64(partition), other.Epoch ^ m.Epoch, uint64(other.Offset), other.Span} {
		others = binary.AppendUvarint(others, n)
	}
	return others
}

// OtherMarks yields an ordinary mark for each partition in m.Others. It ends at a malformed one.
func (m *Mark) OtherMarks() iter.Seq[Mark] {
	return func(yield func(Mark) bool) {
		if m.Others == "" {
			return
		}
		topic := BaseTopic(m.Topic)
		for rest := []byte(m.Others); len(rest) > 0; {
			var n [4]uint64
			for i := range n {
				value, size := binary.Uvarint(rest)
				if size <= 0 {
					return
				}
				n[i] = value
				rest = rest[size:]
			}
			if n[0] >= MaxPartitions {
				return
			}
			name := Consumer{Topic: RowName(topic, int(n[0])), Name: m.Name}
			if !yield(Mark{Consumer: name, Epoch: n[1] ^ m.Epoch, Offset: Offset(n[2]), Span: n[3]}) {
				return
			}
		}
	}
}

// HasValidOthers reports whether m.Others is empty, or is what AppendOther writes for a cursor.
func (m *Mark) HasValidOthers() bool {
	if m.Through == 0 {
		return m.Others == ""
	}
	var again []byte
	last := -1
	for other := range m.OtherMarks() {
		_, partition, _ := SplitPartition(other.Topic)
		if partition <= last || other.Topic == m.Topic || other.Span > uint64(other.Offset) {
			return false
		}
		last = partition
		again = m.AppendOther(again, &other)
	}
	return !m.Queue && string(again) == string(m.Others)
}
