// Package export defines the file that 'logd inspect export' and 'logd backup' write and 'logd inspect import'
// reads: records with their offsets and times, and checksums over all of it.
//
// It is a file format outside the replica's four layers, and never imports the leader layer. It reads all released versions.
//
// Not promised to importers outside this repository.
package export

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"slices"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/identity"
)

// An export is a header, batches in offset order, and an end, little endian:
//
//	header  magic 8B "LOGDEXP1" | version u32 = 1 | cluster uuid 36B | first offset u64
//	        | made at i64, unix ns | crc u32
//	batch   kind u8 = 1 | first offset u64 | count u32 | timestamp i64 | records bytes u32
//	        | crc u32, of the 25 bytes before | records | crc u32, of the records
//	end     kind u8 = 2 | next offset u64 | batches u64 | crc u32, of all before the end
//	        | crc u32, of the 21 bytes before
//
// records is count × {uvarint length, log.v1.Record}. Nothing follows the end.
// Offsets go on from one batch to the next without a gap.
//
// Version 1, above, holds the topic "default" alone. Version 2 differs in this:
//
//	header  has the number of topics in place of the first offset; they follow, sorted by name
//	topic   first offset u64 | next offset u64 | age i64, ns | id u64 | name bytes u8
//	        | crc u32, of the 33 bytes before | name | crc u32, of the name
//	batch   has the number of its topic u32, from 0, before its first crc
//	end     has the number of records in place of the next offset
//
// In version 2, the batches are in the order in which the cluster accepted them, and cover exactly the offset range of
// each topic. Cursors and queues come between the topics and the batches, sorted:
//
//	frame  kind u8 = 3 | item bytes u32 | crc u32, of the 5 bytes before | item | crc u32, of the item
//	item   what entry.Progress.Append writes; it begins with 0 or 1
//
// Version 3 uses the messages of package row, so a new property needs no new layout. A topic is a frame of kind 4 with
// the message of Topic.fields. A queue takes several items:
//
//	queue  2 | the message of entry.Progress.RowFields
//	page   3 | the message of jobs.Page.Fields; one or more cover the queue's offsets from 0 to Next
//
// A cursor with a clean offset has the first of these items alone.
//
// Below the Floor of a topic, the batches cover exactly the offsets of its queues' jobs. Above it, a topic with keys may
// have holes: batches with a count and no records. The end does not count them as records.
//
// Version 4 has the layout of version 3. Its number tells an older program that a message has a field of format 4.
// Pages of settled letters, which cover no offsets, precede the other pages of their queue.
//
// Version 5 has the same layout again. A topic may have LogAppendTime.
// In a topic with a LargestPart, a batch of one record may exceed 1 MiB up to that size.
const (
	magic         = "LOGDEXP1"
	version       = 1
	versionTopics = 2
	topicBytes    = 8 + 8 + entry.TopicConfigSize + 8 + 1 + 4
	frameBytes    = 1 + 4 + 4
	headerBytes   = 8 + 4 + 36 + 8 + 8 + 4
	batchBytes    = 1 + 8 + 4 + 8 + 4 + 4
	endBytes      = 1 + 8 + 8 + 4 + 4
	kindBatch     = 1
	kindEnd       = 2
	kindConsumer  = 3
	kindTopic     = 4

	// maxFrameBytes bounds the memory that a reader allocates for a frame. None reaches this limit.
	maxFrameBytes = 2 << 20
)

// The versions that a node and a backup program agree on.
const (
	VersionJobs     = 3 // the first with the jobs of format 3
	VersionExtended = 4 // the first with the settings of format 4
	VersionLarge    = 5 // the first with the large records of format 5
	MaxVersion      = VersionLarge
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Error describes a defect in an export, and where it is.
type Error struct {
	Place  int64 // byte offset in the file
	Reason string
}

func (e *Error) Error() string {
	return fmt.Sprintf("the backup or export is incomplete or corrupt at byte %d: %s", e.Place, e.Reason)
}

// Header begins an export.
type Header struct {
	Cluster   string
	First     record.Offset // offset of its first record; 0 from version 2 on
	MadeAt    int64         // unix ns
	Topics    []Topic       // nil in version 1
	Consumers []Consumer    // sorted; nil in version 1
}

// version returns the lowest version that holds h, so that older programs read as many files as possible.
func (h Header) version() uint32 {
	switch x := h.extension(); {
	case len(h.Topics) == 0:
		return version
	case x != "":
		return VersionOf(x)
	case slices.ContainsFunc(h.Topics, needsRow), slices.ContainsFunc(h.Consumers, func(c Consumer) bool { return c.Pages != nil || c.Clean != 0 }):
		return VersionJobs
	}
	return versionTopics
}

// Format returns the oldest served format that can store the contents of the export.
func (h Header) Format() int { return h.extension().Format() }

// extension returns a feature of the export that needs the highest format.
func (h Header) extension() (x entry.Extension) {
	for i := range h.Topics {
		x = entry.Newest(x, h.Topics[i].extension())
	}
	for i := range h.Consumers {
		x = entry.Newest(x, h.Consumers[i].Extension())
	}
	return x
}

// VersionOf returns the lowest version that can have an extension. From 3 on, versions have the numbers of the formats.
func VersionOf(x entry.Extension) uint32 { return uint32(x.Format()) }

// Batch is a batch of an export.
type Batch struct {
	Topic       string // a Reader always sets it; a Writer takes "" as "default"
	FirstOffset record.Offset
	Count       uint32
	Timestamp   int64 // unix ns
	Records     []byte
}

// Cut drops the records at and after the given offset. The batch must have at least one record before that offset.
func (e *Batch) Cut(to record.Offset) {
	if e.FirstOffset+record.Offset(e.Count) <= to {
		return
	}
	e.Count = uint32(to - e.FirstOffset)
	if len(e.Records) > 0 {
		e.Records = record.Slice(e.Records, 0, uint64(e.Count))
	}
}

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

// Reader reads an export and checks every byte of it.
type Reader struct {
	Header Header

	r          *bufio.Reader
	sum        hash.Hash32 // the checksum of everything read before the end
	byteOffset int64
	tally
	buf []byte
}

// NewReader reads the header. The error is an *Error if r is not an export.
func NewReader(r io.Reader) (*Reader, error) {
	x := &Reader{r: bufio.NewReaderSize(r, 256<<10), sum: crc32.New(castagnoli)}
	b, err := x.take(headerBytes)
	if err != nil {
		return nil, err
	}
	h := Header{Cluster: string(b[12:48]), First: record.Offset(binary.LittleEndian.Uint64(b[48:])), MadeAt: int64(binary.LittleEndian.Uint64(b[56:]))}
	v := binary.LittleEndian.Uint32(b[8:])
	switch {
	case string(b[:8]) != magic:
		return nil, &Error{Reason: "the file does not start with an export header"}
	case !hasValidChecksum(b):
		return nil, &Error{Reason: "header checksum mismatch"}
	case v < version || v > MaxVersion:
		return nil, &Error{Reason: fmt.Sprintf("format version %d is not supported, only %d to %d: use a newer logd", v, version, MaxVersion)}
	case identity.CheckCluster(h.Cluster) != nil:
		return nil, &Error{Reason: fmt.Sprintf("cluster %q", h.Cluster)}
	}
	if v >= versionTopics {
		h.Topics, err = x.readTopics(uint64(h.First), v)
		if err != nil {
			return nil, err
		}
		h.Consumers, err = x.readConsumers()
		if err != nil {
			return nil, err
		}
		h.First = 0
	}
	x.tally, err = newTally(h)
	if err != nil {
		return nil, x.errorf("%v", err)
	}
	if v < h.version() {
		return nil, x.errorf("version %d cannot have jobs or settings of a later one", v)
	}
	x.Header = h
	return x, nil
}

// hasValidChecksum reports whether b ends with the CRC of its preceding bytes.
func hasValidChecksum(b []byte) bool {
	n := len(b) - 4
	return crc32.Checksum(b[:n], castagnoli) == binary.LittleEndian.Uint32(b[n:])
}

// take reads n bytes, which are valid until the next call.
func (x *Reader) take(n int) ([]byte, error) {
	if cap(x.buf) < n {
		x.buf = make([]byte, n)
	}
	b := x.buf[:n]
	got, err := io.ReadFull(x.r, b)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		// io.EOF must not reach the caller, which would take it for the end of a complete export.
		return nil, x.errorf("the file is truncated")
	}
	if err != nil {
		return nil, fmt.Errorf("read export at %d: %w", x.byteOffset, err)
	}
	x.byteOffset += int64(got)
	_, _ = x.sum.Write(b) // a hash does not fail
	return b, nil
}

// takeFrame reads a frame, and returns its body as take does. Errors call it what.
func (x *Reader) takeFrame(kind byte, what string) ([]byte, error) {
	b, err := x.take(frameBytes)
	if err != nil {
		return nil, err
	}
	n := binary.LittleEndian.Uint32(b[1:])
	switch {
	case !hasValidChecksum(b):
		return nil, x.errorf("checksum mismatch in the size of %s", what)
	case b[0] != kind:
		return nil, x.errorf("expected %s", what)
	case n > maxFrameBytes:
		return nil, x.errorf("%s of %d bytes exceeds the limit of %d", what, n, maxFrameBytes)
	}
	b, err = x.take(int(n) + 4)
	if err != nil {
		return nil, err
	}
	if !hasValidChecksum(b) {
		return nil, x.errorf("checksum mismatch in %s", what)
	}
	return b[:n], nil
}

func (x *Reader) errorf(reason string, args ...any) error {
	return &Error{Place: x.byteOffset, Reason: fmt.Sprintf(reason, args...)}
}

// peekKind returns the next byte, and leaves it unread.
func (x *Reader) peekKind() (byte, error) {
	kind, err := x.r.Peek(1)
	switch {
	case errors.Is(err, io.EOF):
		return 0, x.errorf("the file is truncated")
	case err != nil:
		return 0, fmt.Errorf("read export at %d: %w", x.byteOffset, err)
	}
	return kind[0], nil
}

// Next returns the next batch, whose records are valid until the following call. It returns io.EOF once it
// has read the end and verified everything.
func (x *Reader) Next() (*Batch, error) {
	switch kind, err := x.peekKind(); {
	case err != nil:
		return nil, err
	case kind == kindEnd:
		return nil, x.readEnd()
	case kind != kindBatch:
		return nil, x.errorf("expected a batch or the end marker")
	}
	size := batchBytes
	if x.hasTopics {
		size += 4
	}
	b, err := x.take(size)
	if err != nil {
		return nil, err
	}
	e := &Batch{
		FirstOffset: record.Offset(binary.LittleEndian.Uint64(b[1:])), Count: binary.LittleEndian.Uint32(b[9:]),
		Timestamp: int64(binary.LittleEndian.Uint64(b[13:])),
	}
	n := binary.LittleEndian.Uint32(b[21:])
	if !hasValidChecksum(b) {
		return nil, x.errorf("batch header checksum mismatch")
	}
	var number uint32
	if x.hasTopics {
		number = binary.LittleEndian.Uint32(b[25:])
	}
	if err := x.add(number, e, n == 0); err != nil {
		return nil, x.errorf("%v", err)
	}
	// This precedes the allocation for the records.
	if err := x.remaining[number].checkSize(int(n), e.Count); err != nil {
		return nil, x.errorf("%v", err)
	}
	e.Topic = x.remaining[number].Name
	b, err = x.take(int(n) + 4)
	if err != nil {
		return nil, err
	}
	if !hasValidChecksum(b) {
		return nil, x.errorf("checksum mismatch in the records from offset %d on", e.FirstOffset)
	}
	e.Records = b[:n]
	if err := x.remaining[number].checkRecords(e); err != nil {
		return nil, x.errorf("records from offset %d on: %v", e.FirstOffset, err)
	}
	return e, nil
}

// Reached returns the offset after the last batch that was read or, from version 2 on, the number of records.
func (x *Reader) Reached() uint64 { return x.next }

func (x *Reader) readEnd() error {
	// The stored checksum covers only what precedes the end, and take adds to the sum.
	sum := x.sum.Sum32()
	b, err := x.take(endBytes)
	if err != nil {
		return err
	}
	le := binary.LittleEndian
	switch {
	case !hasValidChecksum(b):
		return x.errorf("checksum mismatch in the end marker")
	case le.Uint32(b[17:]) != sum:
		return x.errorf("checksum mismatch in the file as a whole")
	case le.Uint64(b[1:]) != x.next || le.Uint64(b[9:]) != x.batches:
		return x.errorf("%d batches up to offset %d, where %d up to %d were read", le.Uint64(b[9:]), le.Uint64(b[1:]), x.batches, x.next)
	}
	if err := x.checkComplete(); err != nil {
		return x.errorf("%v", err)
	}
	// Of two concatenated exports, the second would otherwise be dropped unnoticed.
	if _, err := x.r.Peek(1); !errors.Is(err, io.EOF) {
		return x.errorf("unexpected data after the end marker")
	}
	return io.EOF
}

// Check reads and verifies a whole export. It returns the header, and the value to pass to Header.Contents.
func Check(r io.Reader) (h Header, next uint64, err error) {
	x, err := NewReader(r)
	if err != nil {
		return h, 0, err
	}
	for err == nil {
		_, err = x.Next()
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return x.Header, x.next, err
}
