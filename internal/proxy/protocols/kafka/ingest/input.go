package ingest

import (
	"encoding/binary"
	"io"
)

// input reads a client's bytes. Once a read has failed, all reads return zero values, so callers check only at the end.
type input struct {
	rest  []byte
	isCut bool // a length or a number did not fit
}

func (in *input) fail() { *in = input{isCut: true} }

func (in *input) err() error {
	if in.isCut {
		return io.ErrUnexpectedEOF
	}
	return nil
}

func (in *input) take(n int64) []byte {
	if uint64(n) > uint64(len(in.rest)) {
		in.fail()
		return nil
	}
	taken := in.rest[:n]
	in.rest = in.rest[n:]
	return taken
}

func (in *input) uint32(order binary.ByteOrder) uint32 {
	if b := in.take(4); b != nil {
		return order.Uint32(b)
	}
	return 0
}

// varintAt returns the signed varint at a byte offset of b, and the byte offset after it. If it does not fit, next is beyond
// the end, where every further read fails too. Records are read by byte offsets, since those stay in registers.
func varintAt(b []byte, at int) (v int64, next int) {
	var zigzag uint64
	for shift := uint(0); at < len(b) && shift < 64; shift += 7 {
		c := b[at]
		at++
		zigzag |= uint64(c&0x7f) << shift
		if c < 0x80 {
			return int64(zigzag>>1 ^ -(zigzag & 1)), at
		}
	}
	return 0, len(b) + 1
}

// bytesAt is varintAt for bytes with their length. It returns nil for null, and an empty slice for no bytes.
func bytesAt(b []byte, at int) (_ []byte, next int) {
	n, at := varintAt(b, at)
	switch {
	case n < 0:
		return nil, at
	case n > int64(len(b)-at):
		return nil, len(b) + 1
	}
	return b[at : at+int(n)], at + int(n)
}
