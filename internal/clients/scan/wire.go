package scan

import (
	"iter"

	"google.golang.org/protobuf/encoding/protowire"
)

// Field numbers in log.proto and keys.proto.
const (
	keyPageRecords     protowire.Number = 1
	keyPageTopicID     protowire.Number = 2
	keyPageMore        protowire.Number = 3
	keyPageNext        protowire.Number = 4
	keyPageClean       protowire.Number = 6
	responseRecord     protowire.Number = 2
	responseClean      protowire.Number = 5
	responseHoleEnd    protowire.Number = 6
	responsePartition  protowire.Number = 8
	responseBookmark   protowire.Number = 12
	responseIsEnd      protowire.Number = 13
	responseTopicID    protowire.Number = 14
	responsePartitions protowire.Number = 15
	recordValue        protowire.Number = 1
	recordOffset       protowire.Number = 2
	recordKey          protowire.Number = 5
	recordHeaders      protowire.Number = 6
	recordTimestamp    protowire.Number = 7
	recordAppended     protowire.Number = 2046
	headerName         protowire.Number = 1
	headerValue        protowire.Number = 2
)

// offsetAfter returns where a stream continues after an encoded ConsumeResponse.
func offsetAfter(response []byte) (next uint64, isHole bool) {
	next, isHole = varint(response, responseHoleEnd)
	if isHole {
		return next, true
	}
	offset, _ := varint(content(response, responseRecord), recordOffset)
	return offset + 1, false
}

func varint(message []byte, number protowire.Number) (_ uint64, ok bool) {
	v, size := protowire.ConsumeVarint(field(message, number, protowire.VarintType))
	return v, size > 0
}

// content returns the bytes of a string, bytes or message field, or nil.
func content(message []byte, number protowire.Number) []byte {
	b, _ := protowire.ConsumeBytes(field(message, number, protowire.BytesType))
	return b
}

// field returns the encoded value of a field, or nil. The last occurrence wins, as in protobuf.
func field(message []byte, number protowire.Number, kind protowire.Type) (last []byte) {
	for value := range occurrences(message, number, kind) {
		last = value
	}
	return last
}

// occurrences yields each encoded value of a field.
func occurrences(message []byte, number protowire.Number, kind protowire.Type) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for rest := message; ; {
			gotNumber, gotKind, start := protowire.ConsumeTag(rest)
			if start < 0 {
				return
			}
			size := protowire.ConsumeFieldValue(gotNumber, gotKind, rest[start:])
			if size < 0 {
				return
			}
			if gotNumber == number && gotKind == kind {
				if !yield(rest[start : start+size]) {
					return
				}
			}
			rest = rest[start+size:]
		}
	}
}
