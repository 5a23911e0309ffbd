package kafka_test

import (
	"bytes"
	"fmt"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/testutil/kafkabatch"
)

const (
	diffFetchBytes = 1 << 20 // more than any partition has
	diffTimeSpan   = 500     // of the records, in milliseconds
)

// The special timestamps of ListOffsets.
const diffLatest, diffEarliest, diffMaxTimestamp = -1, -2, -3

type diffPartition struct {
	start, end int64
	open       []int64               // the offsets of the open records
	batches    [2][]kafkabatch.Batch // those that each producer has appended
}

func (p *diffPartition) hasSequenceOf(b kafkabatch.Batch) bool {
	return b.ProducerID >= 0 && slices.ContainsFunc(p.batches[b.ProducerID], func(old kafkabatch.Batch) bool {
		return old.ProducerEpoch == b.ProducerEpoch && old.FirstSequence == b.FirstSequence
	})
}

// partition returns a blank for a missing partition.
func (d *differ) partition(topic string, index int32) *diffPartition {
	if index < 0 || int(index) >= len(d.topics[topic]) {
		return new(diffPartition)
	}
	return &d.topics[topic][index]
}

// offset returns one at or near an edge of a partition, or within it.
func (d *differ) offset(topic string, index int32) int64 {
	p := d.partition(topic, index)
	within := p.start + d.Int64N(max(p.end-p.start, 0)+1)
	return mostly(d, oneOf(d, p.start-1, p.start, within, within, within, p.end-1, p.end, p.end+1), -2, -1, 0, math.MaxInt64)
}

func (d *differ) payload() []byte {
	text := fmt.Append(nil, "v", d.IntN(20))
	return oneOf(d, text, text, text, text, bytes.Repeat(text, 50), []byte{0, 0xff}, []byte{}, nil)
}

func (d *differ) plainBatch() kafkabatch.Batch {
	records := make([]kmsg.Record, 1+d.IntN(4))
	first := d.Int64N(diffTimeSpan)
	var highest int64
	for i := range records {
		r := &records[i]
		r.Key = d.payload()
		if len(r.Key) > 0 {
			r.Key = fmt.Append(r.Key, d.Uint64()) // logd would compact a repeated key long before Kafka does
		}
		r.Value = d.payload()
		if i > 0 {
			r.TimestampDelta64 = d.Int64N(diffTimeSpan) - first
		}
		highest = max(highest, r.TimestampDelta64)
		for range oneOf(d, 0, 0, 1, 3) {
			r.Headers = append(r.Headers, kmsg.Header{Key: oneOf(d, "a", "b", "", "größe"), Value: d.payload()})
		}
	}
	b := kafkabatch.New(records...)
	b.FirstTimestamp = d.firstTime + first
	b.MaxTimestamp = b.FirstTimestamp + highest
	return b
}

// batch has any codec that the version of Produce allows.
func (d *differ) batch(version int16) kafkabatch.Batch {
	b := d.plainBatch()
	codec := oneOf(d, kafkabatch.Codecs...)
	if codec.ID == kafkabatch.Zstd.ID && version < 7 {
		return b
	}
	return b.Compressed(codec)
}

// sequenced mostly continues a producer's sequence. It also repeats batches, leaves gaps, and changes the epoch.
func (d *differ) sequenced(b kafkabatch.Batch, p *diffPartition) kafkabatch.Batch {
	id := d.Int64N(int64(len(p.batches)))
	sent := p.batches[id]
	if len(sent) == 0 {
		if d.oneIn(2) {
			return b.From(id, 0, 0)
		}
		unusedEpoch := int16(len(d.history) % 30_000) // so that no refused batch precedes this one
		return b.From(id, unusedEpoch, oneOf[int32](d, 7, math.MaxInt32-5))
	}
	last := sent[len(sent)-1]
	epoch := last.ProducerEpoch
	next := (last.FirstSequence + last.NumRecords) & math.MaxInt32
	switch d.IntN(12) {
	case 0, 1:
		old := oneOf(d, sent[max(0, len(sent)-7):]...)
		if old.Attributes == kafkabatch.Zstd.ID {
			return b.From(id, old.ProducerEpoch, old.FirstSequence) // the request's version may lack that codec
		}
		return old
	case 2:
		return b.From(id, epoch, oneOf(d, 0, next-1, next+1)&math.MaxInt32)
	case 3:
		return b.From(id, oneOf(d, max(epoch-1, 0), epoch+1), oneOf(d, 0, next))
	}
	return b.From(id, epoch, next)
}

func (d *differ) produce() {
	req := &kmsg.ProduceRequest{Version: max(3, d.version(kmsg.Produce)), Acks: mostly(d, oneOf[int16](d, -1, 1), 0, 0, 2), TimeoutMillis: diffTimeout}
	notes := []string{fmt.Sprint("acks ", req.Acks)}
	batches := make(map[*diffPartition]kafkabatch.Batch)
	for _, name := range d.someTopics() {
		topic := kmsg.ProduceRequestTopic{Topic: name}
		for _, index := range d.somePartitions(name) {
			p := d.partition(name, index)
			b := d.batch(req.Version)
			if req.Acks == -1 {
				b = d.sequenced(b, p)
				notes = append(notes, fmt.Sprintf("producer %d epoch %d sequence %d+%d", b.ProducerID, b.ProducerEpoch, b.FirstSequence, b.NumRecords))
			}
			if p.hasSequenceOf(b) {
				notes = append(notes, "repeated")
			}
			batches[p] = b
			encoded := b.Bytes()
			if d.oneIn(30) {
				encoded[len(encoded)-1]++
				notes = append(notes, "bad checksum")
			}
			topic.Partitions = append(topic.Partitions, kmsg.ProduceRequestTopicPartition{Partition: index, Records: encoded})
		}
		req.Topics = append(req.Topics, topic)
	}
	resp, ok := d.call(req, notes...).(*kmsg.ProduceResponse)
	if !ok {
		return
	}
	for _, topic := range resp.Topics {
		for _, result := range topic.Partitions {
			p := d.partition(topic.Topic, result.Partition)
			if result.ErrorCode != 0 || result.BaseOffset < p.end {
				continue
			}
			b := batches[p]
			p.end = result.BaseOffset + int64(b.NumRecords)
			if b.ProducerID >= 0 {
				p.batches[b.ProducerID] = append(p.batches[b.ProducerID], b)
			}
		}
	}
}

// produceOddly sends what only one side may append. So it uses a topic that no call reads.
func (d *differ) produceOddly() {
	b := kafkabatch.Of("a", "b")
	req := kafkabatch.Request(d.scratchTopic(), b)
	odd := oneOf(d, []struct {
		note  string
		apply func()
	}{
		{"future time", func() { b.FirstTimestamp = 8e12 }},
		{"time in nanoseconds", func() { b.FirstTimestamp = 1.7e18 }},
		{"no time", func() { b.FirstTimestamp = -1 }},
		{"no records", func() { b = kafkabatch.New() }},
		{"wrong count", func() { b.NumRecords++ }},
		{"base offset", func() { b.FirstOffset = 5 }},
		{"control batch", func() { b.Attributes = 0x20 }},
		{"unknown codec", func() { b.Attributes = 5 }},
		{"wrong codec", func() { b.Attributes = kafkabatch.Gzip.ID }},
		{"negative sequence", func() { b = b.From(d.Int64(), 0, -1) }},
		{"negative epoch", func() { b = b.From(d.Int64(), -1, 0) }},
		{"unknown producer", func() { b = b.From(d.Int64(), 0, 7) }},
		{"binary header name", func() { b = kafkabatch.New(kmsg.Record{Headers: []kmsg.Header{{Key: "\xff"}}}) }},
		{"large record", func() { b = kafkabatch.Zeros(1, 1100<<10) }},
		{"large compressed record", func() { b = kafkabatch.Zeros(1, 1100<<10).Compressed(kafkabatch.Snappy) }},
		{"large batch", func() { b = kafkabatch.Zeros(2, 600<<10) }},
		{"old version", func() { req.Version = 2 }},
		{"early zstd", func() {
			req.Version = 6
			b = b.Compressed(kafkabatch.Zstd)
		}},
	}...)
	odd.apply()
	req.Topics[0].Partitions[0].Records = b.Bytes()
	d.call(req, odd.note)
}

func (d *differ) initProducerID() {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.Version = d.version(kmsg.InitProducerID)
	if d.oneIn(2) {
		req.ProducerID = 1
		req.ProducerEpoch = 3
	}
	d.call(req)
}

func (d *differ) fetch() {
	req := kmsg.NewPtrFetchRequest()
	req.Version = oneOf(d, d.version(kmsg.Fetch), d.version(kmsg.Fetch), 13)
	req.IsolationLevel = oneOf[int8](d, 0, 1)
	req.MinBytes = oneOf[int32](d, 0, 1, diffFetchBytes)
	req.MaxWaitMillis = mostly[int32](d, 0, 5)
	req.SessionEpoch = mostly[int32](d, -1, 0, 0, 3)
	var notes []string
	for _, name := range d.someTopics() {
		topic := kmsg.FetchRequestTopic{Topic: name, TopicID: diffByID}
		for _, index := range d.somePartitions(name) {
			p := kmsg.NewFetchRequestTopicPartition()
			p.Partition = index
			notes = append(notes, d.partition(name, index).openNotes(req.IsolationLevel == diffCommitted)...)
			p.FetchOffset = d.offset(name, index)
			p.PartitionMaxBytes = diffFetchBytes
			topic.Partitions = append(topic.Partitions, p)
		}
		req.Topics = append(req.Topics, topic)
	}
	req.Topics[0].TopicID = mostly(d, diffByID, diffByFormerID)
	if only := req.Topics[0].Partitions; len(req.Topics) == 1 && len(only) == 1 && d.oneIn(3) {
		*oneOf(d, &req.MaxBytes, &only[0].PartitionMaxBytes) = oneOf[int32](d, 0, 1, 100)
	}
	d.call(req, append(notes, fmt.Sprint("session epoch ", req.SessionEpoch))...)
}

// diffFetch returns a request by id that does not wait.
func diffFetch(topic string, offset int64, partitions ...int32) *kmsg.FetchRequest {
	req := fetchRequest(topic, offset, partitions...)
	req.Version = 13
	req.MaxWaitMillis = 0
	req.Topics[0].TopicID = diffByID
	return req
}

// diffSearch returns a request for the offset at a time, or with a negative one for an edge.
func diffSearch(topic string, partition int32, at int64) *kmsg.ListOffsetsRequest {
	return &kmsg.ListOffsetsRequest{Version: 7, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{
		{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: partition, CurrentLeaderEpoch: -1, Timestamp: at}}},
	}}
}

func (d *differ) listOffsets() {
	req := &kmsg.ListOffsetsRequest{Version: d.version(kmsg.ListOffsets), ReplicaID: -1, IsolationLevel: oneOf[int8](d, 0, 1)}
	var notes []string
	for _, name := range d.someTopics() {
		topic := kmsg.ListOffsetsRequestTopic{Topic: name}
		for _, index := range d.somePartitions(name) {
			within := d.firstTime + d.Int64N(diffTimeSpan)
			at := mostly(d, oneOf(d, diffLatest, diffEarliest, diffMaxTimestamp, within, within, within), -4, -5, -6, 0, math.MaxInt64)
			if at == diffMaxTimestamp && req.Version >= 7 && d.partition(name, index).start > 0 {
				notes = append(notes, "max-timestamp after a trim")
			}
			notes = append(notes, d.partition(name, index).searchNotes(req, at)...)
			for range mostly(d, 1, 1, 2) {
				topic.Partitions = append(topic.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: index, CurrentLeaderEpoch: -1, Timestamp: at})
			}
		}
		req.Topics = append(req.Topics, topic)
	}
	d.call(req, notes...)
}

func (d *differ) deleteRecords() {
	req := &kmsg.DeleteRecordsRequest{Version: d.version(kmsg.DeleteRecords), TimeoutMillis: diffTimeout}
	for _, name := range d.someTopics() {
		topic := kmsg.DeleteRecordsRequestTopic{Topic: name}
		for _, index := range d.somePartitions(name) {
			before := d.offset(name, index)
			if p := d.partition(name, index); p.open != nil && (before == -1 || before > p.open[0]) {
				before = p.open[0] // Kafka would delete the open record
			}
			topic.Partitions = append(topic.Partitions, kmsg.DeleteRecordsRequestTopicPartition{Partition: index, Offset: before})
		}
		req.Topics = append(req.Topics, topic)
	}
	for _, topic := range d.call(req).(*kmsg.DeleteRecordsResponse).Topics {
		for _, result := range topic.Partitions {
			if result.ErrorCode == 0 {
				d.partition(topic.Topic, result.Partition).start = result.LowWatermark
			}
		}
	}
}
