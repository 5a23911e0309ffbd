package ingest

import (
	"encoding/binary"
	"math"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kerr"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/logd-io/logd/internal/wire/kafkaerr"
	"github.com/logd-io/logd/internal/wire/record"
)

const (
	noTimestamp = -1
	maxMillis   = math.MaxInt64 / int64(time.Millisecond)
	// flagBytes is the size of a field that marks a null value or an empty key. All other fields have tags of one byte.
	flagBytes = 3

	minRecordsPerPart = 4096
)

// kafkaRecord is one record of a batch. Its slices point into the batch.
type kafkaRecord struct {
	key, value []byte // nil: null
	headers    []byte // as Kafka encodes them, without their count
	timestamp  int64  // in nanoseconds; 0: the leader sets it
	size       int    // as a log.v1.Record
}

// encode checks the uncompressed records of a batch, and returns the size of their translation. It writes as much of
// that as fits into the capacity of dst, which is empty.
func encode(dst []byte, h *Header, plain []byte, limits Limits) (size int, _ error) {
	var (
		r           kafkaRecord
		body        []byte
		at, counted int
	)
	for i := range h.Count() {
		body, at = bytesAt(plain, at)
		if err := r.read(body, h, i); err != nil {
			return 0, err
		}
		if r.size > limits.Record {
			return 0, limits.recordTooLarge(h, i, r.size)
		}
		counted += r.size + record.Overhead
		if counted > limits.Batch {
			return 0, limits.batchTooLarge()
		}
		size += record.SizeInBatch(r.size)
		if size <= cap(dst) {
			dst = r.appendTo(dst)
		}
	}
	if at < len(plain) {
		return 0, invalid("%d bytes follow the last of the batch's %d records", len(plain)-at, h.Count())
	}
	return size, nil
}

// recordsPerPart returns how many records a part may have, for a batch whose translation has the given size.
//
// Where a part ends for its size, it exceeds record.KafkaPartBytes together with the next one. So even the largest batch
// fits record.MaxParts. The parts that remain leave space for the headers that an append-only topic adds to each record.
func recordsPerPart(count, size int) uint32 {
	spare := record.MaxParts - 2*(size+count*record.Overhead)/record.KafkaPartBytes - 2
	if spare <= 0 {
		return uint32(count)
	}
	return uint32(max(minRecordsPerPart, count/spare+1))
}

// partsOf divides translated records into the parts of one group.
func partsOf(records []byte, count int) (parts []record.Part) {
	maxRecords := recordsPerPart(count, len(records))
	for count > 0 {
		p := firstPart(records, count, maxRecords)
		p.Joined = len(parts) > 0
		parts = append(parts, p)
		records = records[len(p.Records):]
		count -= int(p.Count)
	}
	return parts
}

func firstPart(records []byte, count int, maxRecords uint32) record.Part {
	if count <= int(maxRecords) && len(records)+count*record.Overhead <= record.KafkaPartBytes {
		return record.Part{Count: uint32(count), Records: records}
	}
	var taken uint32
	rest := records
	for counted := 0; len(rest) > 0 && taken < maxRecords; taken++ {
		rec, after, _ := record.Cut(rest) // encode has written it
		counted += len(rec) + record.Overhead
		if taken > 0 && counted > record.KafkaPartBytes {
			break
		}
		rest = after
	}
	return record.Part{Count: taken, Records: records[:len(records)-len(rest)]}
}

// read fills r with the record at an index of its batch. body is what follows the record's length.
func (r *kafkaRecord) read(body []byte, h *Header, index int32) error {
	timeDelta, at := varintAt(body, 1) // the attributes before it have no meaning
	millis := h.int64(atBaseTimestamp) + timeDelta
	_, at = varintAt(body, at) // the offset delta: records are numbered in their order, as in Kafka
	r.key, at = bytesAt(body, at)
	r.value, at = bytesAt(body, at)
	headersLeft, at := varintAt(body, at)
	r.headers = body[min(at, len(body)):]
	r.size = 0
	for ; headersLeft > 0 && at < len(body); headersLeft-- {
		var key, value []byte
		key, at = bytesAt(body, at)
		if at <= len(body) && (key == nil || !utf8.Valid(key)) {
			return invalid("record %d has a header whose name is null or not UTF-8", index)
		}
		value, at = bytesAt(body, at)
		r.size += 1 + protowire.SizeBytes(sizeOfHeader(key, value))
	}
	switch {
	case headersLeft != 0 || at != len(body):
		return invalid("record %d of %d is missing, or its lengths do not add up", index, h.Count())
	case millis > maxMillis || millis < -maxMillis:
		return kafkaerr.New(kerr.InvalidTimestamp, "record %d has the timestamp %d, which is outside the years 1678 to 2261; give it in milliseconds", index, millis)
	}
	r.timestamp = nanosOf(millis)
	r.size += sizeOfValue(r.value) + sizeOfBytes(r.key)
	if r.timestamp != 0 {
		r.size += 1 + protowire.SizeVarint(uint64(r.timestamp))
	}
	if r.hasEmptyKey() {
		r.size += flagBytes
	}
	return nil
}

func (r *kafkaRecord) hasEmptyKey() bool { return r.key != nil && len(r.key) == 0 }

func nanosOf(millis int64) int64 {
	switch millis {
	case noTimestamp:
		return 0
	case 0:
		return 1 // the leader would replace 0
	}
	return millis * int64(time.Millisecond)
}

// appendTo appends r as a log.v1.Record with its length.
func (r *kafkaRecord) appendTo(out []byte) []byte {
	out = binary.AppendUvarint(out, uint64(r.size))
	out = appendBytes(out, record.FieldValue, r.value)
	out = appendBytes(out, record.FieldKey, r.key)
	for at := 0; at < len(r.headers); {
		var key, value []byte
		key, at = bytesAt(r.headers, at)
		value, at = bytesAt(r.headers, at)
		out = append(out, record.FieldHeaders<<3|byte(protowire.BytesType))
		out = binary.AppendUvarint(out, uint64(sizeOfHeader(key, value)))
		out = appendBytes(out, record.FieldHeaderKey, key)
		out = appendBytes(out, record.FieldHeaderValue, value)
		if value == nil {
			out = appendFlag(out, record.FieldHeaderNullValue)
		}
	}
	if r.timestamp != 0 {
		out = append(out, record.FieldTimestamp<<3|byte(protowire.VarintType))
		out = protowire.AppendVarint(out, uint64(r.timestamp))
	}
	if r.hasEmptyKey() {
		out = appendFlag(out, record.FieldEmptyKey)
	}
	if r.value == nil {
		out = appendFlag(out, record.FieldNullValue)
	}
	return out
}

func sizeOfHeader(key, value []byte) int { return sizeOfBytes(key) + sizeOfValue(value) }

func sizeOfValue(value []byte) int {
	if value == nil {
		return flagBytes
	}
	return sizeOfBytes(value)
}

func sizeOfBytes(b []byte) int {
	if len(b) == 0 {
		return 0
	}
	return 1 + protowire.SizeBytes(len(b))
}

// appendBytes appends a field whose tag has one byte.
func appendBytes(out []byte, field byte, b []byte) []byte {
	if len(b) == 0 {
		return out
	}
	out = append(out, field<<3|byte(protowire.BytesType))
	return append(binary.AppendUvarint(out, uint64(len(b))), b...)
}

func appendFlag(out []byte, field protowire.Number) []byte {
	return append(protowire.AppendTag(out, field, protowire.VarintType), 1)
}
