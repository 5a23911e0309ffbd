package produce

import (
	"github.com/logd-io/logd/internal/proxy/calls/messaging"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// startSend starts the spans of a parsed op, if that is sampled, and stores their context in its records. The caller
// ends them.
func (svc *Service) startSend(call messaging.Call, principal string, o *op) messaging.Sending {
	if !call.IsTraced() {
		return messaging.Sending{}
	}
	sending := call.Send(o.topics)
	if sending.Span() == nil {
		return sending
	}
	space := spaceForTraces(principal, o)
	if o.group != nil {
		o.size += sending.StoreContext(o.group, space)
		return sending
	}
	parts := []record.Part{{Topic: o.topic, Count: o.count(), Records: o.rec}}
	if !o.isRun() {
		parts[0].Records = record.AppendToBatch(nil, o.rec)
	}
	if growth := sending.StoreContext(parts, space); growth > 0 {
		o.size += growth
		o.replaceRecords(parts[0].Records)
	}
	return sending
}

// topics yields the topic of each part of o.
func (o *op) topics(yield func(string) bool) {
	if o.group == nil {
		yield(o.topic)
	}
	for i := range o.group {
		if !yield(o.group[i].Topic) {
			return
		}
	}
}

// spaceForTraces returns by how many bytes the records of o may grow. They must still fit one batch after the leader has
// added its own fields, as in addToBatch.
func spaceForTraces(principal string, o *op) int {
	return record.MaxProduceBatch - o.bytes() - o.dueBytes() - int(o.count())*recordGrowthOf(principal)
}

// recordGrowthOf returns the most that the leader adds to a record of a principal, in bytes.
func recordGrowthOf(principal string) int { return record.Overhead + record.WriterBytes(principal) }

// replaceRecords gives an op without a group other records, which are encoded as in a batch.
func (o *op) replaceRecords(records []byte) {
	o.release()
	if o.isRun() {
		o.rec = records
		o.run.bytes = int64(len(records))
		return
	}
	o.rec, _, _ = record.Cut(records)
}

// noteStored tells the span of an appended op where its record is, if it has only one.
func (o *op) noteStored() {
	if o.sending.Span() != nil && o.count() == 1 && !o.hasOwnOutcomes {
		o.sending.NoteStored(o.offset, o.locations)
	}
}

// endSendOfStream ends the spans of a stream's op, for which no handler waits.
func (o *op) endSendOfStream() {
	if o.lane == nil || o.sending.Span() == nil {
		return
	}
	err := o.err
	if o.state != opDone {
		err = apierr.NotSent{}
	}
	if err == nil {
		o.noteStored()
	}
	o.sending.End(err)
}
