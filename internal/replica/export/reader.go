package export

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"

	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/wire/record"
)

// Reader reads an export and checks every byte of it.
type Reader struct {
	Header Header

	r          *bufio.Reader
	sum        hash.Hash32 // the checksum of everything read before the end
	byteOffset int64
	tally
	buf []byte
}

const readBufferBytes = 256 << 10

// NewReader reads the header of an export, which may be compressed with gzip or zstd. The error is an *Error if r is not an export.
func NewReader(r io.Reader) (*Reader, error) {
	contents, err := decompress(bufio.NewReaderSize(r, readBufferBytes))
	if err != nil {
		return nil, err
	}
	return newPlainReader(contents)
}

func newPlainReader(r io.Reader) (*Reader, error) {
	x := &Reader{r: bufio.NewReaderSize(r, readBufferBytes), sum: crc32.New(castagnoli)}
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
	if _, err := x.r.Peek(1); err != nil {
		return err // io.EOF, unless the end of a compressed file is corrupt
	}
	return x.errorf("unexpected data after the end marker")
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
