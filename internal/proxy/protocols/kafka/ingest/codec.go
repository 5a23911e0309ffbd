package ingest

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"

	"github.com/logd-io/logd/internal/wire/record"
)

// codec is the compression of a batch.
type codec int

const (
	codecNone codec = iota
	codecGzip
	codecSnappy
	codecLZ4
	codecZstd
)

// decoderBytes covers the state of a gzip reader. The other codecs use their output as their window, so no field of the
// input decides how much memory they take.
const decoderBytes = 48 << 10

// guessSize returns the likely size of src after decompression. It may come from the client, and be wrong.
func (c codec) guessSize(src []byte) int {
	size := uint64(max(min(8*len(src), 2<<20), 2*len(src)))
	switch {
	case c == codecGzip && len(src) >= 4:
		size = uint64(binary.LittleEndian.Uint32(src[len(src)-4:]))
	case c == codecSnappy && !bytes.HasPrefix(src, xerialMagic):
		size, _ = binary.Uvarint(src)
	case c == codecZstd:
		var h zstd.Header
		if h.Decode(src) == nil && h.HasFCS {
			size = h.FrameContentSize
		}
	}
	return int(min(size, record.MaxKafkaBatch))
}

// decompress fills dst from its start, and returns the filled part, or errNoSpace. dst has no spare capacity.
func (c codec) decompress(dst, src []byte) ([]byte, error) {
	switch c {
	case codecGzip:
		return decompressGzip(dst, src)
	case codecSnappy:
		return decompressSnappy(dst, src)
	case codecLZ4:
		return decompressLZ4(dst, src)
	default:
		return decompressZstd(dst, src)
	}
}

type gzipDecoder struct {
	src    bytes.Reader
	reader gzip.Reader
	excess [1]byte
}

var gzipDecoders = sync.Pool{New: func() any { return new(gzipDecoder) }}

func decompressGzip(dst, src []byte) ([]byte, error) {
	d := gzipDecoders.Get().(*gzipDecoder)
	defer gzipDecoders.Put(d)
	d.src.Reset(src)
	defer d.src.Reset(nil) // the pool must not keep the request alive
	if err := d.reader.Reset(&d.src); err != nil {
		return nil, err
	}
	for size := 0; ; {
		free := dst[size:]
		if len(free) == 0 {
			free = d.excess[:]
		}
		n, err := d.reader.Read(free)
		size += n
		switch {
		case size > len(dst):
			return nil, errNoSpace
		case errors.Is(err, io.EOF):
			return dst[:size], nil
		case err != nil:
			return nil, err
		}
	}
}

// xerialMagic begins the framing of Java's snappy library. Two versions follow it, and then blocks with their lengths.
var xerialMagic = []byte("\x82SNAPPY\x00")

const xerialHeaderBytes = 16

func decompressSnappy(dst, src []byte) ([]byte, error) {
	if !bytes.HasPrefix(src, xerialMagic) {
		return decompressSnappyBlock(dst, src)
	}
	in := input{rest: src}
	size := 0
	for len(in.rest) > 0 {
		if bytes.HasPrefix(in.rest, xerialMagic) {
			in.take(xerialHeaderBytes)
			continue
		}
		block := in.take(int64(in.uint32(binary.BigEndian)))
		plain, err := decompressSnappyBlock(dst[size:], block)
		if err != nil {
			return nil, err
		}
		size += len(plain)
	}
	return dst[:size], in.err()
}

func decompressSnappyBlock(dst, src []byte) ([]byte, error) {
	size, err := snappy.DecodedLen(src)
	if err != nil {
		return nil, err
	}
	if size > len(dst) {
		return nil, errNoSpace
	}
	return snappy.Decode(dst, src)
}

// zstdBlockBytes is the size of the largest block, with the margin that the decoder needs behind it.
const zstdBlockBytes = 129 << 10

// zstdDecoder has no goroutine, and decodes up to four batches at once.
var zstdDecoder = sync.OnceValues(func() (*zstd.Decoder, error) {
	return zstd.NewReader(nil, zstd.WithDecodeAllCapLimit(true))
})

// decompressZstd may copy dst once before it finds that dst is too small. The memory for the translated records is
// unused then.
func decompressZstd(dst, src []byte) ([]byte, error) {
	d, err := zstdDecoder()
	if err != nil {
		return nil, err
	}
	plain, err := d.DecodeAll(src, dst[:0])
	// The library may take a block that does not fit for a malformed one.
	hasFailedNearEnd := err != nil && len(dst)-len(plain) < zstdBlockBytes
	if hasFailedNearEnd || errors.Is(err, zstd.ErrDecoderSizeExceeded) || len(plain) > len(dst) {
		return nil, errNoSpace
	}
	return plain, err
}
