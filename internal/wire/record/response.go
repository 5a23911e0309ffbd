package record

import (
	"encoding/binary"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

const (
	produceResponseOffset  = 1
	consumeResponseRecord  = 2
	consumeResponseDone    = 3
	consumeResponseSkipped = 4
	consumeResponseClean   = 5
	consumeResponseHoleEnd = 6
	responseDuplicate      = 2

	receiveResponseDeliveries = 1
	ackResponseDeliveries     = 2
	deliveryRecord            = 1
	deliveryReceipt           = 2
	deliveryAttempt           = 3
	deliveryLease             = 4
	deliveryPartition         = 5
	jobRecord                 = 8
)

// MaxProduceResponse is the most that AppendProduceResponse appends.
const MaxProduceResponse = 1 + binary.MaxVarintLen64

// AppendProduceResponse appends a log.v1.ProduceResponse to b. It is empty for offset 0.
func AppendProduceResponse(b []byte, offset Offset) []byte {
	if offset == 0 {
		return b
	}
	b = protowire.AppendTag(b, produceResponseOffset, protowire.VarintType)
	return protowire.AppendVarint(b, uint64(offset))
}

// AppendDuplicate adds the field "duplicate" to a log.v1.ProduceResponse or DeleteKeyResponse.
func AppendDuplicate(b []byte, isDuplicate bool) []byte {
	if !isDuplicate {
		return b
	}
	return appendNumber(b, responseDuplicate, 1)
}

// ConsumeResponseSize returns the size of a log.v1.ConsumeResponse with a record of size
// bytes at offset.
func ConsumeResponseSize(size int, offset Offset) int {
	return protowire.SizeTag(consumeResponseRecord) + protowire.SizeBytes(sizeWithOffset(size, offset))
}

// AppendConsumeResponse appends a log.v1.ConsumeResponse to b:
//
//	0x12 | length | rec as stored | 0x10 | offset
//
// If a field comes twice, protobuf takes the last value, so consumers see this offset and not one that the
// record has. The record is copied, since all consumers share the stored bytes.
func AppendConsumeResponse(b, rec []byte, offset Offset) []byte {
	return appendRecordField(b, consumeResponseRecord, rec, offset, nil)
}

// AppendDelivery appends a delivery of rec to a log.v1.ReceiveResponse. It takes the record's offset and the attempt
// number from the receipt, and with namesPartition also the partition.
func AppendDelivery(b, rec []byte, receipt *Mark, lease time.Duration, namesPartition bool) []byte {
	return appendDelivery(b, receiveResponseDeliveries, rec, receipt, lease, namesPartition)
}

// AppendNextDelivery is AppendDelivery for a log.v1.AckResponse.
func AppendNextDelivery(b, rec []byte, receipt *Mark, lease time.Duration, namesPartition bool) []byte {
	return appendDelivery(b, ackResponseDeliveries, rec, receipt, lease, namesPartition)
}

func appendDelivery(b []byte, num protowire.Number, rec []byte, receipt *Mark, lease time.Duration, namesPartition bool) []byte {
	rest := appendTokenField(make([]byte, 0, MaxDone), deliveryReceipt, receipt)
	rest = protowire.AppendVarint(protowire.AppendTag(rest, deliveryAttempt, protowire.VarintType), uint64(receipt.Attempt))
	rest = protowire.AppendVarint(protowire.AppendTag(rest, deliveryLease, protowire.VarintType), uint64(lease.Milliseconds()))
	if namesPartition {
		_, partition, _ := SplitPartition(receipt.Topic)
		rest = protowire.AppendVarint(protowire.AppendTag(rest, deliveryPartition, protowire.VarintType), uint64(partition))
	}
	size := protowire.SizeTag(deliveryRecord) + protowire.SizeBytes(sizeWithOffset(len(rec), receipt.Offset)) + len(rest)
	b = protowire.AppendVarint(protowire.AppendTag(b, num, protowire.BytesType), uint64(size))
	return append(appendRecordField(b, deliveryRecord, rec, receipt.Offset, nil), rest...)
}

// AppendJobRecord appends rec to a log.v1.Job.
func AppendJobRecord(b, rec []byte, offset Offset) []byte {
	return appendRecordField(b, jobRecord, rec, offset, nil)
}

// appendRecordField appends rec, followed by its encoded times and its offset.
func appendRecordField(b []byte, num protowire.Number, rec []byte, offset Offset, times []byte) []byte {
	b = protowire.AppendTag(b, num, protowire.BytesType)
	b = protowire.AppendVarint(b, uint64(sizeWithOffset(len(rec)+len(times), offset)))
	b = append(b, rec...)
	b = append(b, times...)
	b = protowire.AppendTag(b, fieldOffset, protowire.VarintType)
	return protowire.AppendVarint(b, uint64(offset))
}

func sizeWithOffset(size int, offset Offset) int {
	return size + protowire.SizeTag(fieldOffset) + protowire.SizeVarint(uint64(offset))
}
