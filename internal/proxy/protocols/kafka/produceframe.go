package kafka

import (
	"encoding/binary"
	"fmt"
	"io"
	"math"
)

// produceMaxName bounds a topic's name, which the response repeats even if it is invalid.
const produceMaxName = 1 << 10

// produceFrame reads the fields of a Produce request as they arrive. kmsg would need the whole frame in memory. After
// the first error, all reads return zero values.
type produceFrame struct {
	body       *io.LimitedReader
	isFlexible bool // lengths are varints, and structures end with tagged fields
	err        error
	scratch    [4]byte
}

func (f *produceFrame) fail(err error) {
	if f.err == nil && err != nil {
		f.err = fmt.Errorf("reading a Produce request: %w", err)
	}
}

func (f *produceFrame) fill(dst []byte) []byte {
	if f.err == nil {
		_, err := io.ReadFull(f.body, dst)
		f.fail(err)
	}
	if f.err != nil {
		clear(dst)
	}
	return dst
}

func (f *produceFrame) skip(n int) {
	if f.err == nil && n > 0 {
		_, err := io.CopyN(io.Discard, f.body, int64(n))
		f.fail(err)
	}
}

// ReadByte implements io.ByteReader.
func (f *produceFrame) ReadByte() (byte, error) {
	b := f.fill(f.scratch[:1])
	return b[0], f.err
}

func (f *produceFrame) int16() int16 { return int16(binary.BigEndian.Uint16(f.fill(f.scratch[:2]))) }

func (f *produceFrame) int32() int32 { return int32(binary.BigEndian.Uint32(f.fill(f.scratch[:4]))) }

func (f *produceFrame) uvarint() int {
	n, err := binary.ReadUvarint(f)
	f.fail(err)
	return int(min(n, math.MaxInt32))
}

// bounded checks a length against the rest of the frame. Null counts as empty.
func (f *produceFrame) bounded(n int) int {
	if n < -1 || int64(n) > f.body.N {
		f.fail(fmt.Errorf("a field has the length %d, and %d bytes are left", n, f.body.N))
	}
	if f.err != nil {
		return 0
	}
	return max(n, 0)
}

// length reads the length of an array or of bytes.
func (f *produceFrame) length() int {
	if f.isFlexible {
		return f.bounded(f.uvarint() - 1)
	}
	return f.bounded(int(f.int32()))
}

func (f *produceFrame) stringLength() int {
	if f.isFlexible {
		return f.length()
	}
	return f.bounded(int(f.int16()))
}

func (f *produceFrame) topic() string {
	n := f.stringLength()
	if n > produceMaxName {
		f.fail(fmt.Errorf("a topic's name has %d bytes, the limit is %d", n, produceMaxName))
		return ""
	}
	return string(f.fill(make([]byte, n)))
}

func (f *produceFrame) skipTags() {
	if !f.isFlexible {
		return
	}
	for left := f.bounded(f.uvarint()); left > 0 && f.err == nil; left-- {
		f.uvarint()
		f.skip(f.bounded(f.uvarint()))
	}
}
