package record

import (
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

// PeriodicJob returns the record that the leader appends for a queue's tick.
func PeriodicJob(queue Consumer, tick time.Time) []byte {
	rec := protowire.AppendTag(nil, fieldValue, protowire.BytesType)
	rec = protowire.AppendString(rec, tick.UTC().Format(time.RFC3339))
	return AppendHeader(rec, HeaderOnlyQueue, queue.Topic+"/"+queue.Name)
}

// ParsePeriodicJob is the inverse of PeriodicJob. It returns false for another record.
func ParsePeriodicJob(rec []byte) (queue Consumer, tick time.Time, ok bool) {
	topic, name, ok := strings.Cut(string(Header(rec, HeaderOnlyQueue)), "/")
	if !ok {
		return queue, tick, false
	}
	value := string(bytesField(rec, fieldValue))
	tick, err := time.Parse(time.RFC3339, value)
	// The state machine calls this. The comparison keeps it independent of what else a version of Go accepts.
	return Consumer{Topic: topic, Name: name, Queue: true}, tick, err == nil && tick.UTC().Format(time.RFC3339) == value
}
