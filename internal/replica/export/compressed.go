package export

import (
	"bufio"
	"compress/gzip"
	"errors"
	"io"
	"io/fs"
	"strings"

	"github.com/klauspost/compress/zstd"
)

const (
	gzipMagic = "\x1f\x8b\x08"
	zstdMagic = "\x28\xb5\x2f\xfd"
	// maxZstdWindow bounds the decoder's memory. It is the default limit of the program zstd.
	maxZstdWindow = 128 << 20
)

// decompress returns the contents of r if that is a file of gzip or zstd, and otherwise r itself.
func decompress(r *bufio.Reader) (io.Reader, error) {
	head, err := r.Peek(len(zstdMagic))
	var contents io.Reader
	switch {
	case err != nil && !errors.Is(err, io.EOF):
		return nil, err
	case strings.HasPrefix(string(head), gzipMagic):
		contents, err = gzip.NewReader(r)
	case string(head) == zstdMagic:
		// With a concurrency of 1, the decoder starts no goroutine, and needs no Close.
		contents, err = zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxZstdWindow))
	default:
		return r, nil
	}
	d := &decompressor{contents: contents}
	return d, d.explain(err)
}

// decompressor reports the defects of a compressed file as an *Error, whose Place counts decompressed bytes.
type decompressor struct {
	contents   io.Reader
	byteOffset int64
}

func (d *decompressor) Read(b []byte) (int, error) {
	n, err := d.contents.Read(b)
	d.byteOffset += int64(n)
	return n, d.explain(err)
}

func (d *decompressor) explain(err error) error {
	if err == nil || errors.Is(err, io.EOF) || errors.As(err, new(*fs.PathError)) { // a failing disk is no defect of the file
		return err
	}
	return &Error{Place: d.byteOffset, Reason: "it cannot be decompressed: " + err.Error()}
}
