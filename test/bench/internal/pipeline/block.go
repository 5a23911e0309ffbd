// Package pipeline is the least that a system of logd's shape has to do. Its rate is the limit for logd on a machine.
//
// It has the same processes, hops, TLS, checksums and syncs, but no gRPC, Raft, index, packs or memory limits:
//
//	write   client → relay → TLS → leader → TLS → two followers
//	read    file → TLS → relay → client
package pipeline

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"github.com/logd-io/logd/internal/base/compressed"
	"github.com/logd-io/logd/test/bench/internal/work"
)

const (
	blockBytes = 256 << 10 // a block ends with the record that reaches this size
	// maxBodyBytes keeps a corrupt length from taking all memory.
	maxBodyBytes = 64 << 20
)

// The byte offsets of the fields of a block's header, which have 32 bits each.
const (
	lengthAt   = 0 // of the body
	sizeAt     = 4 // of the body's records if they are compressed, and otherwise 0
	checksumAt = 8 // of the body; only a leader sets it
	headBytes  = 12
)

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	errCorrupt = errors.New("a block is corrupt")
)

// block is a header and a body. The body has records, each after its length, or a Zstandard frame of those.
// A block without a body acknowledges one with records.
//
// The functions that return a block put it into the memory of the block buf, which may be nil.
type block []byte

func (b block) field(at int) uint32       { return binary.LittleEndian.Uint32(b[at:]) }
func (b block) setField(at int, v uint32) { binary.LittleEndian.PutUint32(b[at:], v) }
func (b block) body() []byte              { return b[headBytes:] }

// newBlock returns a block whose body has a length, but is not filled yet.
func newBlock(buf block, length int) block {
	b := slices.Grow(buf[:0], headBytes+length+compressed.Slack)[:headBytes+length]
	clear(b[:headBytes])
	b.setField(lengthAt, uint32(length))
	return b
}

// fill returns a block of the values from a number on, and the number after them. It takes them while more returns true.
func fill(buf block, v work.Values, next int, more func(int) bool) (block, int) {
	b := newBlock(buf, 0)
	for ; len(b) < blockBytes && more(next); next++ {
		b = binary.AppendUvarint(b, uint64(v.Size))
		b = append(b, v.At(next)...)
	}
	b.setField(lengthAt, uint32(len(b.body())))
	return b, next
}

// readBlock returns io.EOF if r ends between two blocks.
func readBlock(buf block, r io.Reader) (block, error) {
	b := newBlock(buf, 0)
	if _, err := io.ReadFull(r, b); err != nil {
		return nil, err
	}
	length := b.field(lengthAt)
	if max(length, b.field(sizeAt)) > maxBodyBytes {
		return nil, fmt.Errorf("%w: it has over %d bytes", errCorrupt, maxBodyBytes)
	}
	b = slices.Grow(b, int(length))[:headBytes+length]
	_, err := io.ReadFull(r, b.body())
	return b, err
}

func (b block) seal() { b.setField(checksumAt, crc32.Checksum(b.body(), castagnoli)) }

func (b block) verify() error {
	if b.field(checksumAt) != crc32.Checksum(b.body(), castagnoli) {
		return errCorrupt
	}
	return nil
}

func (b block) isCompressed() bool { return b.field(sizeAt) > 0 }

func (b block) compress(buf block) block {
	c := block(compressed.Append(newBlock(buf, 0), b.body()))
	c.setField(lengthAt, uint32(len(c.body())))
	c.setField(sizeAt, uint32(len(b.body())))
	return c
}

func (b block) decompress(buf block) (block, error) {
	plain := newBlock(buf, int(b.field(sizeAt)))
	return plain, compressed.Decode(plain.body(), b.body())
}

// walk passes the records of a block that is not compressed to more, and reports whether that wanted further ones.
func (b block) walk(more func(value []byte) bool) (wantsMore bool, _ error) {
	for rest := b.body(); len(rest) > 0; {
		length, width := binary.Uvarint(rest)
		if width <= 0 || length > uint64(len(rest)-width) {
			return false, errCorrupt
		}
		if !more(rest[width:][:length]) {
			return false, nil
		}
		rest = rest[width+int(length):]
	}
	return true, nil
}
