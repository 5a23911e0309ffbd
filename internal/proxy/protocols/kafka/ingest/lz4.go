package ingest

import (
	"encoding/binary"
	"errors"

	"github.com/pierrec/lz4/v4"
)

const (
	lz4Magic     = 0x184d2204
	lz4StoredBit = 1 << 31 // in a block's length: the block is not compressed
	lz4Window    = 64 << 10
	lz4MaxRatio  = 255
)

// The flags of an LZ4 frame.
const (
	lz4Dictionary      = 0x01
	lz4ContentChecksum = 0x04
	lz4ContentSize     = 0x08
	lz4BlockChecksum   = 0x10
	lz4Independent     = 0x20
	lz4Version1        = 0x40
	lz4VersionBits     = 0xc0
)

var errLZ4Frame = errors.New("it is no LZ4 frame of version 1 without a dictionary")

// decompressLZ4 walks the frames itself, because lz4.Reader takes up to 16 MiB of buffers at the word of a frame's
// header. It skips their checksums, since the batch has its own.
func decompressLZ4(dst, src []byte) ([]byte, error) {
	in := input{rest: src}
	size := 0
	for len(in.rest) > 0 {
		n, err := decompressLZ4Frame(dst[size:], &in)
		if err != nil {
			return nil, err
		}
		size += n
	}
	return dst[:size], nil
}

func decompressLZ4Frame(dst []byte, in *input) (size int, _ error) {
	magic := in.uint32(binary.LittleEndian)
	descriptor := in.take(2)
	if in.isCut || magic != lz4Magic || descriptor[0]&(lz4VersionBits|lz4Dictionary) != lz4Version1 {
		return 0, errLZ4Frame
	}
	flags := descriptor[0]
	maxBlock := 1 << (8 + 2*(descriptor[1]>>4&7))
	if flags&lz4ContentSize != 0 {
		in.take(8)
	}
	in.take(1) // the descriptor's checksum
	for {
		length := in.uint32(binary.LittleEndian)
		if length == 0 {
			break
		}
		block := in.take(int64(length &^ lz4StoredBit))
		if flags&lz4BlockChecksum != 0 {
			in.take(4)
		}
		free := dst[size:]
		if length&lz4StoredBit != 0 {
			if len(block) > len(free) {
				return 0, errNoSpace
			}
			size += copy(free, block)
			continue
		}
		var window []byte
		if flags&lz4Independent == 0 {
			window = dst[max(size-lz4Window, 0):size]
		}
		n, err := lz4.UncompressBlockWithDict(block, free, window)
		// The library has one error for a malformed block and for a buffer that is too small.
		if err != nil && len(free) < maxBlock && len(free)/lz4MaxRatio <= len(block) {
			return 0, errNoSpace
		}
		if err != nil {
			return 0, err
		}
		size += n
	}
	if flags&lz4ContentChecksum != 0 {
		in.take(4)
	}
	return size, in.err()
}
