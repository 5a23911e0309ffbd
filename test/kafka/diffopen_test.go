package kafka_test

import (
	"fmt"
	"slices"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/testutil/kafkabatch"
)

// diffCommitted is the isolation level read_committed.
const diffCommitted = 1

// openNotes returns the notes for a Fetch of the partition.
func (p *diffPartition) openNotes(isCommitted bool) []string {
	if p.open == nil || isCommitted {
		return nil
	}
	return []string{"open, uncommitted"}
}

// searchNotes returns the notes for a ListOffsets of the partition.
func (p *diffPartition) searchNotes(req *kmsg.ListOffsetsRequest, at int64) []string {
	isCommitted := req.Version >= 2 && req.IsolationLevel == diffCommitted
	switch {
	case p.open != nil && at == diffLatest && !isCommitted:
		return []string{"open, uncommitted latest"}
	case p.open != nil && at == diffMaxTimestamp && isCommitted:
		return []string{"open, committed max-timestamp"}
	}
	return nil
}

// keyedAt returns a batch of one record, which any topic accepts.
func (d *differ) keyedAt(millis int64) kafkabatch.Batch {
	b := kafkabatch.New(kmsg.Record{Key: fmt.Append(nil, d.Uint64()), Value: []byte("v")})
	b.FirstTimestamp = d.firstTime + millis
	b.MaxTimestamp = b.FirstTimestamp
	return b
}

// whileOpen takes the random steps while a transaction has an offset, and records in more and more of their partitions. It must come
// last, since Kafka's markers take offsets.
func (d *differ) whileOpen(steps []func(), calls int) {
	p := d.newProducer("long", diffLongest)
	p.initialize()
	group := d.prefix + "waiting"
	p.commitOffset(group, d.scratchTopic())
	write := func() {
		topic := d.topic()
		if len(d.topics[topic]) == 0 {
			return
		}
		index := d.Int32N(int32(len(d.topics[topic])))
		partition := d.partition(topic, index)
		p.enrol(topic, index)
		if got := p.write(topic, index, int32(len(partition.open)), d.keyedAt(d.Int64N(diffTimeSpan))); got.ErrorCode == 0 {
			partition.open = append(partition.open, got.BaseOffset)
			partition.end = got.BaseOffset + 1
		}
	}
	fetchOffset := func() {
		topics := []kmsg.OffsetFetchRequestTopic{{Topic: d.scratchTopic(), Partitions: []int32{0}}}
		d.call(&kmsg.OffsetFetchRequest{Version: 7, Group: group, RequireStable: d.oneIn(2), Topics: topics}, "transaction")
	}
	for range 4 {
		write()
	}
	steps = slices.Concat(steps, []func(){write, write, write, fetchOffset})
	for end := len(d.history) + calls; len(d.history) < end; {
		oneOf(d, steps...)()
	}
	p.end(d.oneIn(2))
	p.awaitMarkers()
	fetchOffset()
}

// openEnds asks for every end and time of a partition that has an open record between two plain ones.
func (d *differ) openEnds() {
	for _, policy := range []string{"delete", "compact"} {
		p := d.newProducer("ends-"+policy, diffLongest)
		p.initialize()
		d.withTopic("open", 1, []string{"cleanup.policy=" + policy}, func(topic string) {
			d.call(kafkabatch.Request(topic, d.keyedAt(10)))
			p.enrol(topic, 0)
			p.write(topic, 0, 0, d.keyedAt(20))
			d.call(kafkabatch.Request(topic, d.keyedAt(30)))
			partition := &diffPartition{open: []int64{1}}
			for isolation := range int8(2) {
				for _, at := range []int64{diffEarliest, diffLatest, diffMaxTimestamp, d.firstTime + 5, d.firstTime + 15, d.firstTime + 25, d.firstTime + 35} {
					req := diffSearch(topic, 0, at)
					req.IsolationLevel = isolation
					if policy == "compact" && at == diffLatest { // Streams and Connect restore up to the true end
						d.call(req)
					} else {
						d.call(req, partition.searchNotes(req, at)...)
					}
				}
				for offset := range int64(5) {
					req := diffFetch(topic, offset, 0)
					req.IsolationLevel = isolation
					d.call(req, partition.openNotes(isolation == diffCommitted)...)
				}
			}
			p.end(true)
			p.awaitMarkers()
			for _, at := range []int64{15, 25} {
				req := diffSearch(topic, 0, d.firstTime+at)
				req.IsolationLevel = diffCommitted
				d.call(req)
			}
		})
	}
}

// timedOutTransaction lets a producer try to commit, and then abort, what its timeout has aborted.
func (d *differ) timedOutTransaction() {
	p := d.newProducer("slow", 100*time.Millisecond)
	p.initialize()
	p.enrol(d.scratchTopic(), 0)
	p.awaitMarkers()
	d.await("logd's timeout", func() bool { return p.inLogd().State != "Ongoing" })
	p.note = "commit after a timeout"
	p.end(true)
	// The timeout has renewed logd's ticket, so it asks the client to repeat the abort.
	first := p.connection.ask(&kmsg.EndTxnRequest{TransactionalID: p.id, ProducerID: p.logdID}).(*kmsg.EndTxnResponse)
	require.Equal(d.t, kerr.ConcurrentTransactions.Code, first.ErrorCode)
	p.note = "abort after a timeout"
	p.end(false)
}

// repeatAfterAbort sends the sequence of an aborted batch again in the next transaction, as KafkaJS does.
func (d *differ) repeatAfterAbort() {
	p := d.newProducer("repeating", diffLongest)
	p.initialize()
	d.withTopic("repeated", 1, nil, func(topic string) {
		p.enrol(topic, 0)
		p.write(topic, 0, 0, d.keyedAt(0))
		p.end(false)
		p.awaitMarkers()
		p.enrol(topic, 0)
		p.note = "repeat after an abort"
		p.write(topic, 0, 0, d.keyedAt(0))
		p.end(false)
		p.awaitMarkers()
	})
}
