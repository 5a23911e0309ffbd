package kafka_test

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/testutil/kafkabatch"
)

// diffOneSegment keeps records of distant times in one of Kafka's segments, since a response ends with its segment.
const diffOneSegment = "segment.ms=9000000000000"

// produceExpecting also checks Kafka's verdict, so that a scenario cannot miss the limit that it aims at.
func (d *differ) produceExpecting(want error, topic string, b kafkabatch.Batch, notes ...string) {
	resp := d.call(kafkabatch.Request(topic, b), notes...).(*kmsg.ProduceResponse)
	if got := kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode); fmt.Sprint(got) != fmt.Sprint(want) {
		d.fail(fmt.Sprint("Kafka's verdict is ", got, ", and the scenario expects ", want))
	}
}

// smallSizeLimits puts max.message.bytes just below and at the size of random batches. It also refuses a retry.
func (d *differ) smallSizeLimits() {
	d.withTopic("small", 1, nil, func(topic string) {
		for range 6 {
			b := d.batch(9).From(d.Int64(), 0, 0)
			size := len(b.Bytes())
			d.configure(topic, fmt.Sprint("max.message.bytes=", size))
			d.produceExpecting(nil, topic, b)
			d.configure(topic, fmt.Sprint("max.message.bytes=", size-1))
			d.produceExpecting(kerr.MessageTooLarge, topic, b.From(-1, -1, -1))
			d.produceExpecting(kerr.MessageTooLarge, topic, b)
		}
		d.configure(topic, "max.message.bytes=10000")
		d.produceExpecting(nil, topic, kafkabatch.Zeros(3, 50_000).Compressed(kafkabatch.Gzip))
		d.call(diffFetch(topic, 0, 0))
	})
}

// diffBatchOfSize returns an uncompressed batch of one record that has that many bytes in all.
func diffBatchOfSize(size int) kafkabatch.Batch {
	overhead := len(kafkabatch.Zeros(1, size-100).Bytes()) - (size - 100)
	return kafkabatch.Zeros(1, size-overhead)
}

// largeSizeLimits tries the default of max.message.bytes, and a raised one.
func (d *differ) largeSizeLimits() {
	const defaultLimit = 1<<20 + 12
	for _, limit := range []int{defaultLimit, oneOf(d, defaultLimit+1, 2_000_000, 5<<20, 8<<20)} {
		settings := []string{fmt.Sprint("max.message.bytes=", limit)}
		d.withTopic("large", 1, settings, func(topic string) {
			d.produceExpecting(nil, topic, diffBatchOfSize(limit))
			d.produceExpecting(kerr.MessageTooLarge, topic, diffBatchOfSize(limit+100))
			d.produceExpecting(nil, topic, kafkabatch.Zeros(1, limit-100).Compressed(oneOf(d, kafkabatch.Codecs...)))
			d.configure(topic, "max.message.bytes=1000")
			for offset := range int64(2) {
				req := diffFetch(topic, offset, 0)
				req.MaxBytes = 1 // a consumer gets the first record, whatever its limit and the topic's
				d.call(req)
			}
		})
		d.withTopic("large-scratch", 1, settings, func(topic string) {
			d.produceExpecting(kerr.MessageTooLarge, topic, diffBatchOfSize(limit+1), "excess within the batch's header")
			d.produceExpecting(kerr.MessageTooLarge, topic, kafkabatch.Zeros(2, limit/2+100), "large batch")
			d.produceExpecting(nil, topic, kafkabatch.Zeros(1, limit+100).Compressed(kafkabatch.Snappy), "large compressed record")
		})
	}
	d.withTopic("large-scratch", 1, []string{"max.message.bytes=10485760"}, func(topic string) {
		d.produceExpecting(nil, topic, kafkabatch.Zeros(1, 8<<20+1), "above 8 MiB")
	})
}

// decompressedLimits puts max.decompressed.message.bytes just below and at the size of a batch's largest record.
func (d *differ) decompressedLimits() {
	d.withTopic("decompressed", 1, nil, func(topic string) {
		for range 6 {
			plain := d.plainBatch()
			var largest int64
			for rest := plain.Records; len(rest) > 0; {
				size, n := binary.Varint(rest)
				largest = max(largest, size)
				rest = rest[n+int(size):]
			}
			compressed := plain.Compressed(oneOf(d, kafkabatch.Codecs[1:]...))
			d.configure(topic, fmt.Sprint("max.decompressed.message.bytes=", largest))
			d.produceExpecting(nil, topic, compressed)
			d.configure(topic, fmt.Sprint("max.decompressed.message.bytes=", largest-1))
			d.produceExpecting(kerr.InvalidRecord, topic, compressed)
			d.produceExpecting(nil, topic, plain)
		}
		d.call(diffFetch(topic, 0, 0))
	})
}

// timestampBounds sends times a minute within and beyond each bound, since the sides read the clock at different moments.
func (d *differ) timestampBounds() {
	const minute = 60_000
	before, after := (2+d.Int64N(9999))*minute, (2+d.Int64N(9999))*minute
	settings := []string{fmt.Sprint("message.timestamp.before.max.ms=", before), fmt.Sprint("message.timestamp.after.max.ms=", after), diffOneSegment}
	d.withTopic("bounded", 1, settings, func(topic string) {
		for _, codec := range []kafkabatch.Codec{kafkabatch.None, oneOf(d, kafkabatch.Codecs[1:]...)} {
			now := time.Now().UnixMilli()
			d.produceExpecting(nil, topic, batchAt(now-before+minute, now+after-minute).Compressed(codec))
			for _, at := range []int64{now - before - minute, now + after + minute, 0, -5, now / 1000, now * 1000, now * 1e6} {
				d.produceExpecting(kerr.InvalidTimestamp, topic, oneOf(d, batchAt(at), batchAt(now, at), batchAt(at, now)).Compressed(codec), fmt.Sprint("time ", at))
			}
		}
		d.call(diffFetch(topic, 0, 0))
		d.produceExpecting(nil, topic, batchAt(-1))
		d.configure(topic, "message.timestamp.before.max.ms")
		d.produceExpecting(nil, topic, batchAt(0))
		d.configure(topic, logAppendTime)
		d.produceExpecting(nil, topic, batchAt(time.Now().UnixMilli()+after+minute))
		d.produceExpecting(nil, topic, batchAt(1.7e18), "replaced time in nanoseconds")
	})
}

// appendTimes writes with LogAppendTime between two batches with their own times, and then reads and searches.
func (d *differ) appendTimes() {
	d.kafka.appendTimes = nil // an earlier batch may have got a time from only one side
	d.logd.appendTimes = nil
	d.withTopic("stamped", 1, []string{diffOneSegment}, func(topic string) {
		d.produceExpecting(nil, topic, d.batch(9))
		d.configure(topic, logAppendTime)
		for range 4 {
			b := d.batch(9).From(d.Int64(), 0, 0)
			for range 2 { // the retry gets the time of the first attempt
				d.produceExpecting(nil, topic, b)
				sent := time.Now()
				d.await("a later time", func() bool { return time.Since(sent) > 2*time.Millisecond })
			}
		}
		d.configure(topic, "message.timestamp.type=CreateTime")
		d.produceExpecting(nil, topic, d.batch(9))
		for offset := range int64(8) {
			req := diffFetch(topic, offset, 0)
			req.Version = d.version(kmsg.Fetch)
			d.call(req)
		}
		for at := diffAppendTime(0); at < diffAppendTime(4); at++ {
			d.call(diffSearch(topic, 0, at))
		}
		d.call(diffSearch(topic, 0, d.firstTime+diffTimeSpan))
		d.call(diffSearch(topic, 0, diffMaxTimestamp))
	})
}
