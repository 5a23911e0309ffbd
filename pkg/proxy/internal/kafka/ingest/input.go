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

func (in *input) varint() int64 {
	v, n := binary.Varint(in.rest)
	if n <= 0 {
		in.fail()
		return 0
	}
	in.rest = in.rest[n:]
	return v
}

// nullable reads bytes with their length. It returns nil for null, and an empty slice for no bytes.
func (in *input) nullable() []byte {
	n := in.varint()
	if n < 0 {
		return nil
	}
	return in.take(n)
}
