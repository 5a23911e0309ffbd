package httpdoor

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recordjson"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

const (
	// batchRecords is the maximum number of records in a batch. A retry must be split at the same records, even by
	// a proxy of another version, so this number must not change.
	batchRecords = 1000
	// batchOverhead is the memory of a kept batch without its records. Each line with a due time may be a batch.
	batchOverhead = 128
	// jobOverhead is the memory of a job in a kept batch, without its record and its id.
	jobOverhead = 64
)

// batch has the records of one call. They stay encoded, since small records take ten
// times the memory when decoded.
type batch struct {
	records []byte // a TopicRecords that has only records
	count   int
	size    int            // the bytes that count towards record.MaxProduceBatch
	due     recordjson.Due // of all records, unless jobs is set

	// With either of these, each record becomes a part, so the batch has at most record.MaxParts records.
	tombstones uint64            // a bit for each record that is one
	jobs       []recordjson.Line // for Jobs.Add: each record's line, without the record
}

// needsAddWith returns whether only Jobs.Add can append b together with the batch of one record.
func (b *batch) needsAddWith(one batch) bool {
	return b.jobs != nil || one.jobs != nil || b.count > 0 && b.due != one.due
}

// takes returns whether the batch of one record can join b. Unless mixesDues is set, another due time alone
// begins a new batch, since Jobs.Schedule has one for all its records.
func (b *batch) takes(one batch, mixesDues bool) bool {
	size := b.size + one.size
	limit := batchRecords
	switch {
	case b.count == 0:
		return true
	case b.needsAddWith(one):
		if !mixesDues && b.jobs == nil && one.jobs == nil {
			return false
		}
		size += (b.count + 1) * record.DueBytes // Jobs.Add counts them also for a record that is due now
		limit = record.MaxParts
	case b.tombstones|one.tombstones != 0:
		limit = record.MaxParts
	}
	return b.count < limit && size <= record.MaxProduceBatch
}

// add appends the batch of one record to b.
func (b *batch) add(one batch) {
	if b.needsAddWith(one) {
		b.jobs = append(b.lines(), one.lines()...)
	}
	b.records = append(b.records, one.records...)
	b.tombstones |= one.tombstones << b.count
	b.count++
	b.size += one.size
	b.due = one.due
}

// lines returns each record's line, without the record.
func (b *batch) lines() []recordjson.Line {
	if b.jobs != nil {
		return b.jobs
	}
	return slices.Repeat([]recordjson.Line{{Due: b.due}}, b.count)
}

// memory returns the bytes that keeping b takes.
func (b *batch) memory() int {
	size := len(b.records) + batchOverhead
	for _, job := range b.jobs {
		size += len(job.ID) + jobOverhead
	}
	return size
}

// each yields every encoded record, with a batch of only that record. The batch has no size.
func (b *batch) each(yield func(rec []byte, one batch) bool) {
	records := b.records
	for i := range b.count {
		_, rec, rest, _ := nextField(records)
		one := batch{records: records[:len(records)-len(rest)], count: 1, due: b.due, tombstones: b.tombstones >> i & 1}
		if b.jobs != nil {
			one.jobs = b.jobs[i : i+1]
		}
		if !yield(rec, one) {
			return
		}
		records = rest
	}
}

// cut splits b into batches that still fit when each record grows by so many bytes. A retry must be cut at the
// same records.
func (b *batch) cut(growth int) []batch {
	pieces := make([]batch, 1)
	for rec, one := range b.each {
		one.size = len(rec) + record.Overhead + record.DueBytes + growth
		if !pieces[len(pieces)-1].takes(one, false) {
			pieces = append(pieces, batch{})
		}
		pieces[len(pieces)-1].add(one)
	}
	return pieces
}

// keyParts returns a part for each record, since the service Topics appends no tombstones.
func (b *batch) keyParts(topic string) (parts []keyPart) {
	for rec, one := range b.each {
		part := &logv1.KeyRecords{Topic: topic}
		if one.tombstones != 0 {
			var tombstone logv1.Record
			_ = proto.Unmarshal(rec, &tombstone) // bulkBody.encode has made it. One with headers goes through newJobs
			part.Key = tombstone.GetKey()
			part.Timestamp = tombstone.GetTimestamp()
			part.Delete = true
		} else {
			part.ProtoReflect().SetUnknown(one.records)
		}
		parts = append(parts, keyPart{KeyRecords: part})
	}
	return parts
}

// newJobs returns a job for each record. Unless expected is nil, they must get the offsets from there on.
func (b *batch) newJobs(topic string, expected *uint64) (jobs []*logv1.NewJob) {
	for rec, one := range b.each {
		line := one.lines()[0]
		line.Record = encodedRecord(rec)
		job := line.Job(topic)
		if one.tombstones != 0 {
			job.Record = encodedRecord(withoutField(rec, record.FieldTombstone)) // only the log may set it
			job.Delete = true
		}
		if expected != nil {
			job.ExpectedOffset = new(*expected + uint64(len(jobs)))
		}
		jobs = append(jobs, job)
	}
	return jobs
}

// encodedRecord returns a message that is encoded as rec, since Marshal writes unknown fields unchanged.
func encodedRecord(rec []byte) *logv1.Record {
	r := new(logv1.Record)
	r.ProtoReflect().SetUnknown(rec)
	return r
}

// withoutField returns a copy of a message that lacks the fields with that number.
func withoutField(message []byte, unwanted protowire.Number) (out []byte) {
	for {
		number, _, rest, ok := nextField(message)
		if !ok {
			return out
		}
		if number != unwanted {
			out = append(out, message[:len(message)-len(rest)]...)
		}
		message = rest
	}
}
