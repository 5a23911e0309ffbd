package record

import (
	"cmp"
	"encoding/binary"
	"time"
)

// Field numbers of log.v1.Record that only responses have.
const (
	fieldPriority   = 2042
	fieldDue        = 2045
	fieldAppendTime = 2046
)

const maxTimesBytes = 2*(2+binary.MaxVarintLen64) + 2 + 1

// Times encodes the records of one batch for a read that may have with_times. The zero value adds nothing.
type Times struct {
	IsWanted bool
	Appended int64  // Unix nanoseconds
	Due      Millis // needed only for a record from which CutDue has removed it
}

// ConsumeResponseSize returns the most that t.AppendConsumeResponse appends for a record of size bytes.
func (t Times) ConsumeResponseSize(size int, offset Offset) int {
	if t.IsWanted {
		size += maxTimesBytes
	}
	return ConsumeResponseSize(size, offset)
}

// AppendConsumeResponse is the function AppendConsumeResponse, with the record's times.
func (t Times) AppendConsumeResponse(b, rec []byte, offset Offset) []byte {
	var buf [maxTimesBytes]byte
	return appendRecordField(b, consumeResponseRecord, rec, offset, t.appendFields(buf[:0], rec))
}

// AppendKeyRecord appends a stored record to a log.v1.GetKeyResponse, ReadKeyResponse or KeyResult.
func (t Times) AppendKeyRecord(b, rec []byte, offset Offset) []byte {
	var buf [maxTimesBytes]byte
	return appendRecordField(b, keyResponseRecords, rec, offset, t.appendFields(buf[:0], rec))
}

// appendFields also writes a 0, to override a field with the same number that the record's producer has stored.
func (t Times) appendFields(b, rec []byte) []byte {
	if !t.IsWanted {
		return b
	}
	due, _ := CutDue(rec)
	due, priority := cmp.Or(t.Due, due).Split()
	b = appendNumber(b, fieldPriority, uint64(priority))
	b = appendNumber(b, fieldDue, uint64(due)*uint64(time.Millisecond))
	return appendNumber(b, fieldAppendTime, uint64(t.Appended))
}
