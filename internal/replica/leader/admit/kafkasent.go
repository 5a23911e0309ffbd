package admit

import (
	"iter"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/logd-io/logd/internal/wire/record"
)

// sentRecordBytes returns the size that a checked record had in Kafka's format, without its length. index and timeDelta count
// from the first record of its batch.
//
//	attributes 1 | Δ timestamp | Δ offset | key | value | number of headers | (key | value)...
func sentRecordBytes(rec []byte, index int, timeDelta int64) int {
	size := 1 + sentNumberBytes(timeDelta) + sentNumberBytes(int64(index))
	size += sentFieldBytes(record.KeyField(rec)) + sentFieldBytes(record.ValueField(rec))
	var count int64
	for header := range bytesFields(rec, record.FieldHeaders) {
		count++
		for _, num := range []protowire.Number{record.FieldHeaderKey, record.FieldHeaderValue} {
			var data []byte // an empty one has no field
			for found := range bytesFields(header, num) {
				data = found
			}
			size += sentFieldBytes(data)
		}
	}
	return size + sentNumberBytes(count)
}

// bytesFields yields each value of a bytes field in a message.
func bytesFields(message []byte, wanted protowire.Number) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for rest := message; len(rest) > 0; {
			num, _, size := protowire.ConsumeField(rest)
			if size < 0 {
				return
			}
			if num == wanted {
				_, _, tagBytes := protowire.ConsumeTag(rest)
				value, _ := protowire.ConsumeBytes(rest[tagBytes:])
				if !yield(value) {
					return
				}
			}
			rest = rest[size:]
		}
	}
}

func sentNumberBytes(n int64) int { return protowire.SizeVarint(protowire.EncodeZigZag(n)) }

// sentFieldBytes also holds for null, whose length of -1 takes one byte.
func sentFieldBytes(data []byte) int { return sentNumberBytes(int64(len(data))) + len(data) }
