// Package kafkabatch builds Kafka's record batches and Produce requests for tests, including malformed ones.
package kafkabatch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"slices"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/snappy/xerial"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Codec is one way in which clients compress a batch.
type Codec struct {
	Name     string
	ID       int16
	Compress func([]byte) []byte
}

// The codecs. ZstdStream does not declare its size, as in Java.
var (
	None       = Codec{"none", 0, func(b []byte) []byte { return b }}
	Gzip       = Codec{"gzip", 1, streamed(func(w io.Writer) (flusher, error) { return gzip.NewWriterLevel(w, gzip.BestSpeed) })}
	Snappy     = Codec{"snappy", 2, func(b []byte) []byte { return snappy.Encode(nil, b) }}
	Xerial     = Codec{"xerial", 2, func(b []byte) []byte { return xerial.Encode(nil, b) }}
	LZ4        = Codec{"lz4", 3, streamed(func(w io.Writer) (flusher, error) { return lz4.NewWriter(w), nil })}
	Zstd       = Codec{"zstd", 4, func(b []byte) []byte { return zstd.EncodeTo(nil, b) }}
	ZstdStream = Codec{"zstd stream", 4, streamed(func(w io.Writer) (flusher, error) {
		return zstd.NewWriter(w, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(128<<10), zstd.WithEncoderLevel(zstd.SpeedFastest))
	})}

	Codecs = []Codec{None, Gzip, Snappy, Xerial, LZ4, Zstd, ZstdStream}
)

type flusher interface {
	io.WriteCloser
	Flush() error
}

func streamed(open func(io.Writer) (flusher, error)) func([]byte) []byte {
	return func(plain []byte) []byte {
		var out bytes.Buffer
		w, err := open(&out)
		if err != nil {
			panic(err)
		}
		_, err = w.Write(plain)
		if err := errors.Join(err, w.Flush(), w.Close()); err != nil {
			panic(err)
		}
		return out.Bytes()
	}
}

// Batch is a record batch whose fields a test may change.
type Batch struct{ kmsg.RecordBatch }

// New returns an uncompressed batch without a producer. Its base timestamp is 0, so a record's delta is its time.
func New(records ...kmsg.Record) Batch {
	b := kmsg.RecordBatch{
		Magic: 2, PartitionLeaderEpoch: -1, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1,
		NumRecords: int32(len(records)), LastOffsetDelta: int32(len(records) - 1),
	}
	var scratch []byte
	for i, r := range records {
		r.OffsetDelta = int32(i)
		scratch = r.AppendTo(scratch[:0])
		b.Records = binary.AppendVarint(b.Records, int64(len(scratch)-1))
		b.Records = append(b.Records, scratch[1:]...)
	}
	return Batch{b}
}

// Of returns a batch with the given values.
func Of(values ...string) Batch {
	records := make([]kmsg.Record, len(values))
	for i, v := range values {
		records[i].Value = []byte(v)
	}
	return New(records...)
}

// Zeros returns a batch of count values, each of size zeros.
func Zeros(count, size int) Batch {
	return New(slices.Repeat([]kmsg.Record{{Value: make([]byte, size)}}, count)...)
}

// From returns b as the batch of an idempotent producer.
func (b Batch) From(producer int64, epoch int16, sequence int32) Batch {
	b.ProducerID = producer
	b.ProducerEpoch = epoch
	b.FirstSequence = sequence
	return b
}

// InTransaction returns b as the batch of a transaction. Its request must name the transactional id.
func (b Batch) InTransaction() Batch {
	b.Attributes |= 1 << 4
	return b
}

// Compressed returns b with its records compressed.
func (b Batch) Compressed(c Codec) Batch {
	b.Attributes |= c.ID
	b.Records = c.Compress(b.Records)
	return b
}

// Bytes encodes b with its true length and checksum.
func (b Batch) Bytes() []byte {
	out := b.AppendTo(nil)
	binary.BigEndian.PutUint32(out[8:], uint32(len(out)-12))
	binary.BigEndian.PutUint32(out[17:], crc32.Checksum(out[21:], crc32.MakeTable(crc32.Castagnoli)))
	return out
}

// Request returns a Produce request of version 9 with a batch for each of a topic's first partitions.
func Request(topic string, batches ...Batch) *kmsg.ProduceRequest {
	t := kmsg.ProduceRequestTopic{Topic: topic}
	for i, b := range batches {
		t.Partitions = append(t.Partitions, kmsg.ProduceRequestTopicPartition{Partition: int32(i), Records: b.Bytes()})
	}
	return &kmsg.ProduceRequest{Version: 9, Acks: -1, TimeoutMillis: 30_000, Topics: []kmsg.ProduceRequestTopic{t}}
}
