package sim

import (
	"errors"
	"reflect"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// The rules for partitions, and for the batches of Kafka's clients.
const (
	ruleDivided       = "a part goes to its partitions"
	ruleCopies        = "a deletion reaches each partition"
	ruleWholeKeys     = "the newest record of all partitions wins" // K4
	ruleKeyOrder      = "a cursor keeps each key's order"          // D9
	ruleKafkaWhole    = "a Kafka batch stays whole"                // KF1
	ruleKafkaSequence = "a Kafka batch comes once, in sequence"    // KF3
)

// topicNamed returns the topic or partition that has a name now, or nil.
func (o *oracle) topicNamed(name string) *simTopic {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.model.topic(name)
}

// checkPartitionVerdicts compares the verdicts on divided parts and on Kafka's batches with the model's; mu is held.
func (o *oracle) checkPartitionVerdicts(parts []record.Part, got, want []machine.PartOutcome) {
	for i := range min(len(got), len(want)) {
		switch p := &parts[i]; {
		case reflect.DeepEqual(got[i], want[i]):
		case p.Kafka != nil:
			o.violateLocked(ruleKafkaSequence, "entry %d decides %+v about %+v in %s; want %+v", o.applied, got[i], *p.Kafka, p.Topic, want[i])
		case parts[0].Kafka != nil: // a batch has no other groups beside Kafka's
			o.violateLocked(ruleKafkaWhole, "entry %d decides %+v about the further part %d for %s; want %+v", o.applied, got[i], i, p.Topic, want[i])
		case got[i].Spread != nil || want[i].Spread != nil:
			o.violateLocked(ruleDivided, "entry %d decides %+v and %+v about a part for %s with %+v; want %+v and %+v",
				o.applied, got[i], got[i].Spread, p.Topic, p.Spread, want[i], want[i].Spread)
		}
	}
}

// countVerdicts counts what has happened to the parts of a new batch; mu is held.
func (o *oracle) countVerdicts(h *entry.Batch, outcomes []machine.PartOutcome) {
	for i, out := range outcomes {
		switch p := &h.Parts[i]; {
		case out.Verdict == machine.Partitioned:
			o.counts.BareRefusals++
		case out.Verdict == machine.Accepted && out.Spread != nil && int(out.Spread.Partitions) < len(o.model.topic(p.Topic).whole.partitions):
			o.counts.OvertakenParts++
		case out.Verdict == machine.Accepted && out.Spread != nil && len(out.Spread.Offsets) > 1:
			o.counts.Divided++
		case p.Kafka == nil:
		case out.Verdict == machine.Duplicate:
			o.counts.KafkaDuplicates++
		case out.Verdict == machine.Gap:
			o.counts.KafkaGaps++
		case out.Verdict == machine.Fenced:
			o.counts.KafkaFenced++
		case out.Verdict == machine.Accepted && record.TombstoneEnd(p.Records) > 0:
			o.counts.KafkaTombstones++
		}
	}
}

// addCopiedTombstone is addRecord for the copy of a tombstone in another partition. Copies come last in their batch, so
// one could delete a value that the batch has written after the deletion; mu is held.
func (o *oracle) addCopiedTombstone(t *simTopic, index uint64, text string) {
	o.counts.CopiedTombstones++
	if before := t.whole.newestOf(keyOf(text), record.Position(len(o.content))); before == nil || before.text != text {
		o.violateLocked(ruleCopies, "entry %d copies %q to %s, and the key's newest record is %+v", index, text, t.name, before)
	}
	o.content = append(o.content, text)
	o.entryIndexes = append(o.entryIndexes, index)
}

// acknowledgedPosition returns a position below which the leader has all records when it gets a batch that is sent from now on.
func (o *oracle) acknowledgedPosition() record.Position {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.ackedPosition
}

// partitionWith returns the partition of that name, deleted or not, which has the records from an offset on, all below a
// position. It returns nil if there is none; mu is held.
func (o *oracle) partitionWith(name string, offset record.Offset, records []string, below record.Position) *simTopic {
	for _, t := range o.model.topics {
		if t.name == name && t.has(offset, records, below) {
			return t
		}
	}
	return nil
}

// checkLocations is checkPartAcks for the topics with partitions. since is what acknowledgedPosition returned before the batch
// was sent.
func (o *oracle) checkLocations(n *simNode, b *replica.Batch, res replica.Result, since record.Position) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !n.alive.Load() || o.found != nil {
		return
	}
	o.ackedPosition = max(o.ackedPosition, res.Position)
	for from, group := range record.Groups(b.Parts) {
		for i := from; i < from+len(group); i++ {
			r, records := res.Parts[i], texts(b.Parts[i].Records)
			_, isInLog := o.positions[records[0]]
			mayBeEarlier := group[0].Key != record.Key{} || o.model.evictedProducers[b.Producer] > 0
			switch {
			case r.Err == nil:
				o.checkLocated(n, &b.Parts[i], r, res.Position)
				if !r.Duplicate {
					o.checkCopies(n, b.Parts[i:], r, since)
				}
			case errors.Is(r.Err, apierr.OutcomeUnknown{}):
			case isInLog && !mayBeEarlier:
				o.violateLocked("acknowledged", "%s refuses %q, which is in the log: %v", n.id, records, r.Err)
			}
		}
	}
}

// checkLocated checks that each record of an acknowledged part is where its result says; mu is held.
func (o *oracle) checkLocated(n *simNode, p *record.Part, r replica.PartResult, below record.Position) {
	records := texts(p.Records)
	switch {
	case r.Locations == nil:
		if o.partitionWith(p.Topic, r.Offset, records, below) == nil {
			o.violateLocked("acknowledged", "%s acknowledges %q at offset %d of %s, below position %d", n.id, records, r.Offset, p.Topic, below)
		}
		return
	case len(r.Locations) != len(records):
		o.violateLocked(ruleDivided, "%s acknowledges %q at %v", n.id, records, r.Locations)
		return
	case r.Duplicate:
		o.counts.Relocated++
	default:
		o.counts.Located++
	}
	next := map[uint32]record.Offset{} // the records of one partition keep their order
	for i, at := range r.Locations {
		want, isLater := next[at.Partition]
		next[at.Partition] = at.Offset + 1
		isThere := o.partitionWith(record.RowName(p.Topic, int(at.Partition)), at.Offset, records[i:i+1], below) != nil
		// For a retry, the leader looks the offsets up. It can only estimate those of records that are gone.
		isEstimate := r.Duplicate && o.mayBeGone(records[i])
		if !isThere && !isEstimate || isLater && at.Offset != want {
			o.violateLocked(ruleDivided, "%s acknowledges %q at %v of %s, below position %d (a duplicate: %t)", n.id, records, r.Locations, p.Topic, below, r.Duplicate)
		}
	}
}

// mayBeGone reports whether a record was appended, and retention or compaction may have removed it; mu is held.
func (o *oracle) mayBeGone(text string) bool {
	position, isInLog := o.positions[text]
	if !isInLog {
		return false
	}
	at := o.model.log[position]
	return at.record().hiddenBy != 0 || at.topic.mayLack(record.Offset(at.offset))
}

// checkCopies checks parts[0], which has just been appended, if it is a deletion by the bare name. No partition may keep a
// value of the key that was acknowledged before, unless the batch writes the key again; mu is held.
func (o *oracle) checkCopies(n *simNode, parts []record.Part, r replica.PartResult, since record.Position) {
	text := texts(parts[0].Records)[0]
	if r.Locations == nil || !record.IsTombstone([]byte(text)) || o.found != nil {
		return
	}
	hasKey := func(other string) bool { return keyOf(other) == keyOf(text) }
	for _, p := range parts[1:] {
		if record.BaseTopic(p.Topic) == parts[0].Topic && slices.ContainsFunc(texts(p.Records), hasKey) {
			return
		}
	}
	for _, t := range o.model.log[o.positions[text]].topic.whole.partitions {
		if end := t.endOf(keyOf(text)); end > 0 && t.records[end-1].position < since {
			o.violateLocked(ruleCopies, "%s acknowledges the deletion %q, and %s keeps %+v", n.id, text, t.name, t.records[end-1])
		}
	}
}

// checkKafkaResult checks that an acknowledged batch lies at consecutive offsets, and that a refused one is not in the log.
// The rule "once" sees to it that no record is there twice, so a duplicate must have the offsets of the first attempt.
func (o *oracle) checkKafkaResult(n *simNode, k *kafkaBatch, res replica.Result) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !n.alive.Load() || o.found != nil {
		return
	}
	o.ackedPosition = max(o.ackedPosition, res.Position)
	first := res.Parts[0]
	var sent, deleting []string // the second has tombstones for null values, as a topic with keys "newest" stores them
	size := 0
	for i, p := range k.parts {
		isConsecutive := first.Err != nil || res.Parts[i].Offset == first.Offset+record.Offset(len(sent))
		if !isConsecutive || (res.Parts[i].Err == nil) != (first.Err == nil) {
			o.violateLocked(ruleKafkaWhole, "%s gives %+v to %+v", n.id, res.Parts, *k.parts[0].Kafka)
		}
		size += len(p.Records)
		for _, text := range texts(p.Records) {
			sent = append(sent, text)
			if strings.HasSuffix(text, nullValue) {
				text = string(record.AppendTombstone(nil, []byte(text)))
			}
			deleting = append(deleting, text)
		}
	}
	if first.Err != nil {
		isInLog := func(text string) bool { _, ok := o.positions[text]; return ok }
		if k.attempts == 1 && slices.ContainsFunc(slices.Concat(sent, deleting), isInLog) {
			o.violateLocked(ruleKafkaWhole, "%s refuses %.40q, of which the log has records: %v", n.id, sent, first.Err)
		}
		return
	}
	name := k.parts[0].Topic
	if o.partitionWith(name, first.Offset, sent, res.Position) == nil && o.partitionWith(name, first.Offset, deleting, res.Position) == nil {
		o.violateLocked(ruleKafkaWhole, "%s acknowledges %.40q at offset %d of %s, below position %d", n.id, sent, first.Offset, name, res.Position)
	}
	o.counts.KafkaAcks++
	if len(k.parts) > 1 {
		o.counts.KafkaJoined++
	}
	if size > entry.MaxBatchBytes {
		o.counts.KafkaLarge++
	}
	if k.isInDoubt {
		o.counts.KafkaRetries++
	}
}

// wholeCursor returns the cursors of a name in all partitions, or nil unless the topic has keys.
func (o *oracle) wholeCursor(name record.Consumer) []*simConsumer {
	o.mu.Lock()
	defer o.mu.Unlock()
	if t := o.model.topic(name.Topic); t != nil && t.byKey != nil {
		return o.model.cursorsOf(t.whole, name.Name)
	}
	return nil
}

// checkKeyOrder checks that a cursor on a whole topic delivers no record before an older one of its key in another partition.
// cursors is what wholeCursor returned before the call.
func (o *oracle) checkKeyOrder(n *simNode, token record.Mark, cursors []*simConsumer) {
	o.mu.Lock()
	defer o.mu.Unlock()
	in := o.inputOf(token)
	if !slices.Equal(cursors, o.model.cursorsOf(in.topic.whole, token.Name)) {
		return // a rewind during the call may have brought older records back
	}
	o.counts.WholeDeliveries++
	delivered := &in.topic.records[in.offset]
	for _, c := range cursors {
		for _, offset := range c.topic.byKey[keyOf(delivered.text)] {
			older := simInput{c, offset}
			isPassed := c.isFinished(offset) || o.consumed.handled[older] || o.isGone(older)
			if delivered.isIndexed && c.topic.records[offset].position < delivered.position && !isPassed {
				o.violateLocked(ruleKeyOrder, "%s delivers %s before %s, which has the same key and is older: %+v and %+v",
					n.id, in, older, *delivered, c.topic.records[offset])
			}
		}
	}
}
