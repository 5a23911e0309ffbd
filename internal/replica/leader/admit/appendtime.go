package admit

import (
	"slices"

	"github.com/logd-io/logd/internal/replica/leader/batcher"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// In a topic with Kafka's message.timestamp.type=LogAppendTime, the records of every protocol get the time of their batch in
// place of their own. Dead letters and redriven records keep theirs: an erasure recognizes the copies of a record by it.

// setAppendTimes gives that time to the records of a native batch. prepareKafka does it for Kafka's clients.
func (s *Submitter) setAppendTimes(b *batcher.Batch) error {
	if b.IsKafka() || b.IsDeadLetter {
		return nil
	}
	isCloned := false
	for i := range b.Parts {
		if p := &b.Parts[i]; p.Refused || p.IsExempt || !s.hasAppendTime(p.Topic) {
			continue
		}
		if !isCloned {
			b.Parts = slices.Clone(b.Parts) // the caller's parts must not change
			isCloned = true
		}
		setAppendTime(&b.Parts[i], b.Timestamp, isForOneQueue)
	}
	if !isCloned {
		return nil
	}
	// Writers leave space for the time. If one has not, no reader or backup would expect so large a batch.
	return entry.CheckBatchBytes(b.RecordBytes())
}

func (s *Submitter) hasAppendTime(partition string) bool {
	t, _ := s.cfg.Catalog.Find(record.BaseTopic(partition))
	return t.KafkaSettings.HasAppendTime()
}

// isForOneQueue reports whether a record is redriven, or a periodic job, which has the leader's time anyway.
func isForOneQueue(rec []byte) bool { return record.Header(rec, record.HeaderOnlyQueue) != nil }

// setAppendTime replaces the timestamps of a part's records, except those that keepsTime selects. keepsTime may be nil.
func setAppendTime(p *record.Part, now int64, keepsTime func(rec []byte) bool) {
	out := make([]byte, 0, len(p.Records)+int(p.Count)*record.Overhead)
	for rest := p.Records; len(rest) > 0; {
		var rec []byte
		rec, rest, _ = record.Cut(rest)
		if keepsTime != nil && keepsTime(rec) {
			out = record.AppendToBatch(out, rec)
		} else {
			out = record.AppendWithTime(out, rec, now)
		}
	}
	p.Records = out
}
