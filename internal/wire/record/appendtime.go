package record

import (
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

// In a topic with Kafka's message.timestamp.type=LogAppendTime, the leader replaces each record's timestamp with its own time.
// Kafka's consumers learn of that for each record, also after the setting has changed. So such a record has the field
// "timestamp" twice: first with AppendTimeMark, then with the time. Decoders take the last value, and other clients see no mark.
const (
	AppendTimeMark = 1
	// AppendTimeSetting is the line of a KafkaSettings that asks for it. It needs format 5.
	AppendTimeSetting = "message.timestamp.type=LogAppendTime\n"
)

// HasAppendTime reports whether the topic's records get the leader's time in place of their own.
func (s KafkaSettings) HasAppendTime() bool { return strings.Contains(string(s), AppendTimeSetting) }

// AppendWithTime appends a stored record to the records of a batch, with the leader's time in place of its timestamp. With its
// length and that time, a record of a native write stays within the Overhead that it has counted.
func AppendWithTime(records, rec []byte, now int64) []byte {
	size := 3 + protowire.SizeVarint(uint64(now)) // two tags and the mark
	for f, raw := range fields(rec) {
		if f.num != fieldTimestamp {
			size += len(raw)
		}
	}
	records = protowire.AppendVarint(records, uint64(size))
	for f, raw := range fields(rec) {
		if f.num != fieldTimestamp {
			records = append(records, raw...)
		}
	}
	records = append(records, tagTimestamp, AppendTimeMark, tagTimestamp)
	return protowire.AppendVarint(records, uint64(now))
}

// TimestampField returns the timestamp of a stored record in Unix nanoseconds, or 0.
func TimestampField(rec []byte) int64 {
	unixNano, _ := lastVarint(rec, fieldTimestamp)
	return int64(unixNano)
}
