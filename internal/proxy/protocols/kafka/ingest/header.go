package ingest

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/logd-io/logd/internal/wire/kafkaerr"
	"github.com/logd-io/logd/internal/wire/record"
)

// HeaderBytes is the size of a batch without its records.
const HeaderBytes = 61

// The byte offsets of a header's fields.
const (
	atLength          = 8
	atLeaderEpoch     = 12 // the length counts from here
	atMagic           = 16 // in every format
	atChecksum        = 17
	atAttributes      = 21 // the checksum covers the batch from here
	atLastOffsetDelta = 23
	atBaseTimestamp   = 27
	atProducerID      = 43
	atProducerEpoch   = 51
	atSequence        = 53
	atCount           = 57
)

// The bits of a batch's attributes.
const (
	codecBits        = 0x07
	transactionalBit = 0x10
	controlBit       = 0x20
)

// Header is the start of a batch in record format 2.
type Header [HeaderBytes]byte

// ParseHeader returns the header at the start of a partition's records. Translate checks its fields.
func ParseHeader(start []byte) (Header, error) {
	if len(start) > atMagic {
		switch magic := start[atMagic]; {
		case magic < 2:
			return Header{}, kafkaerr.New(kerr.UnsupportedForMessageFormat,
				"the records have format %d, and logd needs format 2; set the client's protocol version to 0.11 or later", magic)
		case magic > 2:
			return Header{}, kafkaerr.New(kerr.CorruptMessage, "the records have the unknown format %d", magic)
		}
	}
	if len(start) < HeaderBytes {
		return Header{}, invalid("the batch has %d bytes, and its header alone needs %d", len(start), HeaderBytes)
	}
	return Header(start), nil
}

func (h *Header) int16(at int) int16 { return int16(binary.BigEndian.Uint16(h[at:])) }
func (h *Header) int32(at int) int32 { return int32(binary.BigEndian.Uint32(h[at:])) }
func (h *Header) int64(at int) int64 { return int64(binary.BigEndian.Uint64(h[at:])) }

// Count returns the number of records that the batch claims to have.
func (h *Header) Count() int32 { return h.int32(atCount) }

// IsTransactional reports whether the batch belongs to a transaction.
func (h *Header) IsTransactional() bool { return h.int16(atAttributes)&transactionalBit != 0 }

// Producer returns the batch's producer and sequence, and whether it is compressed.
func (h *Header) Producer() record.KafkaBatch {
	k := record.KafkaBatch{ProducerID: -1, IsCompressed: h.codec() != codecNone}
	if id := h.int64(atProducerID); id >= 0 { // without an id, clients differ in the epoch and sequence that they send
		k.ProducerID = id
		k.Epoch = h.int16(atProducerEpoch)
		k.Sequence = h.int32(atSequence)
	}
	return k
}

func (h *Header) codec() codec { return codec(h.int16(atAttributes) & codecBits) }

// check returns the refusal of a batch that consists of h and payload, as far as that needs no look at its records.
func (h *Header) check(payload []byte) error {
	size := int64(HeaderBytes + len(payload))
	claimed := atLeaderEpoch + int64(h.int32(atLength))
	switch {
	case claimed < HeaderBytes:
		return kafkaerr.New(kerr.CorruptMessage, "the batch claims %d bytes, and its header alone needs %d", claimed, HeaderBytes)
	case claimed != size:
		return invalid("the partition has %d bytes, and its first batch claims %d; send exactly one batch", size, claimed)
	}
	castagnoli := crc32.MakeTable(crc32.Castagnoli)
	sum := crc32.Update(crc32.Checksum(h[atAttributes:], castagnoli), castagnoli, payload)
	attributes := h.int16(atAttributes)
	producer := h.Producer()
	switch {
	case sum != uint32(h.int32(atChecksum)):
		return kafkaerr.New(kerr.CorruptMessage, "the batch has the checksum %08x, and claims %08x", sum, uint32(h.int32(atChecksum)))
	case attributes&controlBit != 0:
		return invalid("a client may not write a control batch")
	case h.codec() > codecZstd:
		return kafkaerr.New(kerr.UnsupportedCompressionType, "the batch has the unknown codec %d; use gzip, snappy, lz4 or zstd", h.codec())
	case h.Count() <= 0:
		return invalid("the batch claims %d records, and needs at least one", h.Count())
	case h.int32(atLastOffsetDelta) != h.Count()-1:
		return invalid("the batch claims %d records, but its last offset delta is %d", h.Count(), h.int32(atLastOffsetDelta))
	case producer.Sequence < 0 || producer.Epoch < 0:
		return invalid("producer %d has the epoch %d and the sequence %d; neither may be negative", producer.ProducerID, producer.Epoch, producer.Sequence)
	}
	return nil
}

func invalid(format string, args ...any) error {
	return kafkaerr.New(kerr.InvalidRecord, format, args...)
}
