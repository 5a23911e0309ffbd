package export

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"hash"
	"hash/crc32"
	"io"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// Writer writes an export. The records must begin at the offsets in the header and continue without a gap.
// The output is a valid export only after End.
type Writer struct {
	w            *bufio.Writer
	sum          hash.Hash32       // the checksum of everything written
	topicNumbers map[string]uint32 // each topic's number in the export, by name
	tally
	buf []byte
}

// NewWriter writes the header.
func NewWriter(w io.Writer, h Header) (*Writer, error) {
	c, err := newTally(h)
	if err != nil {
		return nil, fmt.Errorf("write export: %w", err)
	}
	x := &Writer{w: bufio.NewWriterSize(w, 256<<10), sum: crc32.New(castagnoli), tally: c, topicNumbers: map[string]uint32{}}
	for i, t := range c.remaining {
		x.topicNumbers[t.Name] = uint32(i)
	}
	v := h.version()
	first := uint64(h.First)
	if c.hasTopics {
		first = uint64(len(h.Topics))
	}
	b := append(x.buf, magic...)
	b = binary.LittleEndian.AppendUint32(b, v)
	b = append(b, h.Cluster...)
	b = binary.LittleEndian.AppendUint64(b, first)
	b = binary.LittleEndian.AppendUint64(b, uint64(h.MadeAt))
	if err := x.write(appendChecksum(b, 0)); err != nil {
		return x, err
	}
	for _, t := range h.Topics {
		if err := x.write(appendTopic(x.buf, t, v)); err != nil {
			return x, err
		}
	}
	for i := range h.Consumers {
		for item := range h.Consumers[i].items() {
			if err := x.write(appendFrame(x.buf, kindConsumer, item)); err != nil {
				return x, err
			}
		}
	}
	return x, nil
}

// appendChecksum appends the CRC of b[from:] to b.
func appendChecksum(b []byte, from int) []byte {
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b[from:], castagnoli))
}

func appendFrame(b []byte, kind byte, body []byte) []byte {
	at := len(b)
	b = appendChecksum(binary.LittleEndian.AppendUint32(append(b, kind), uint32(len(body))), at)
	return appendChecksum(append(b, body...), at+frameBytes)
}

func (x *Writer) write(b []byte) error {
	x.buf = b[:0]
	_, _ = x.sum.Write(b) // a hash does not fail
	_, err := x.w.Write(b)
	return err
}

// Batch writes a batch. It refuses a batch that a reader would refuse.
func (x *Writer) Batch(e *Batch) error {
	number, known := x.topicNumbers[cmp.Or(e.Topic, record.DefaultTopic)]
	switch {
	case !known:
		return fmt.Errorf("write export: topic %q is not in the header", e.Topic)
	case len(e.Records) > entry.MaxBatchBytes && e.Count > 1 && bytes.Contains(e.Records, record.Placeholder):
		// A placeholder may be larger than its record. Without the split, an erasure could make every backup fail.
		head, rest := *e, *e
		rest.FirstOffset += record.Offset(e.Count / 2)
		head.Cut(rest.FirstOffset)
		rest.Count = e.Count - head.Count
		rest.Records = e.Records[len(head.Records):]
		if err := x.Batch(&head); err != nil {
			return err
		}
		return x.Batch(&rest)
	}
	if err := x.remaining[number].checkSize(len(e.Records), e.Count); err != nil {
		return fmt.Errorf("write export: %w", err)
	}
	if err := x.remaining[number].checkRecords(e); err != nil {
		return fmt.Errorf("write export: records from offset %d on: %w", e.FirstOffset, err)
	}
	if err := x.add(number, e, len(e.Records) == 0); err != nil {
		return fmt.Errorf("write export: %w", err)
	}
	b := append(x.buf, kindBatch)
	b = binary.LittleEndian.AppendUint64(b, uint64(e.FirstOffset))
	b = binary.LittleEndian.AppendUint32(b, e.Count)
	b = binary.LittleEndian.AppendUint64(b, uint64(e.Timestamp))
	b = binary.LittleEndian.AppendUint32(b, uint32(len(e.Records)))
	if x.hasTopics {
		b = binary.LittleEndian.AppendUint32(b, number)
	}
	b = appendChecksum(b, 0)
	at := len(b)
	b = appendChecksum(append(b, e.Records...), at)
	return x.write(b)
}

// Next returns the next offset that a topic of the header needs, or its end.
func (x *Writer) Next(topic string) record.Offset { return x.remaining[x.topicNumbers[topic]].First }

// Batches returns how many batches were written.
func (x *Writer) Batches() uint64 { return x.batches }

// End writes the end marker and flushes the output. It fails if records that the header announces are missing.
func (x *Writer) End() error {
	if err := x.checkComplete(); err != nil {
		return fmt.Errorf("write export: %w", err)
	}
	b := append(x.buf, kindEnd)
	b = binary.LittleEndian.AppendUint64(b, x.next)
	b = binary.LittleEndian.AppendUint64(b, x.batches)
	b = binary.LittleEndian.AppendUint32(b, x.sum.Sum32())
	if err := x.write(appendChecksum(b, 0)); err != nil {
		return err
	}
	return x.w.Flush()
}
