package consume

import (
	"encoding/binary"
	"net"

	"github.com/logd-io/logd/internal/base/rpc/burst"
	"github.com/logd-io/logd/internal/wire/batched"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// countRecords returns how many records some ConsumeResponses have.
func countRecords(msgs burst.Messages) (count int) {
	for response := range msgs.Views() {
		count += batched.CountRecords(response)
	}
	return count
}

// countRecords returns how many records the response to a read by key has. Each kind has them, or their results, in field 1.
func (f keyFetch) countRecords(response []byte) int {
	if f.kind == nodev1.KeyRead_KEY_READ_MANY {
		return batched.CountMessages(response, 1, 1) // the result for a missing key has no record
	}
	return batched.CountMessages(response, 1)
}

// The fields of a Kafka record batch that tell its size and its records, as byte offsets.
//
//	0             8        12    21           23    57      61
//	| base offset | length | ... | attributes | ... | count | records |
//
// The length counts the bytes after it.
const (
	kafkaLengthAt, kafkaLengthEnd = 8, 12
	kafkaAttributesAt             = 21
	kafkaCountAt, kafkaHeaderEnd  = 57, 61

	kafkaControl = 0x20 // the attribute of a batch whose record no application sees
)

// countKafkaRecords returns how many records a series of Kafka's record batches has. A header may span several pieces.
func countKafkaRecords(pieces net.Buffers) (count int) {
	var header [kafkaHeaderEnd]byte
	filled, unskipped := 0, 0
	for _, piece := range pieces {
		for len(piece) > unskipped {
			piece = piece[unskipped:]
			unskipped = copy(header[filled:], piece)
			filled += unskipped
			if filled < len(header) {
				continue
			}
			if binary.BigEndian.Uint16(header[kafkaAttributesAt:])&kafkaControl == 0 {
				count += int(binary.BigEndian.Uint32(header[kafkaCountAt:]))
			}
			unskipped += max(kafkaLengthEnd+int(binary.BigEndian.Uint32(header[kafkaLengthAt:]))-len(header), 0)
			filled = 0
		}
		unskipped -= len(piece)
	}
	return count
}
