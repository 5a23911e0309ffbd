package produce

import (
	"bufio"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/logd-io/logd/internal/base/files"
)

// unreadable are formats whose "lines" would be garbage.
var unreadable = []struct{ magic, name, remedy string }{
	{"\x28\xb5\x2f\xfd", "zstd", "pipe it from 'zstd -dc'"},
	{"\xfd7zXZ\x00", "xz", "pipe it from 'xz -dc'"},
	{"BZh91AY&SY", "bzip2", "pipe it from 'bzip2 -dc'"},
	{"PK\x03\x04", "zip", "pipe it from 'unzip -p', save it as CSV if it is a spreadsheet"},
	{"\xff\xfe\x00\x00", "UTF-32", "save it as UTF-8"},
	{"\x00\x00\xfe\xff", "UTF-32", "save it as UTF-8"},
}

const gzipMagic = "\x1f\x8b\x08"

// decode decompresses gzip, and converts text with a byte-order mark to UTF-8 without one.
func decode(r io.Reader) (_ io.Reader, isMarked bool, _ error) {
	in := newPeeker(r)
	if in.hasPrefix(gzipMagic) {
		unzipped, err := gzip.NewReader(in)
		if err != nil {
			return nil, false, gzipError(err)
		}
		in = newPeeker(gzipReader{unzipped})
	}
	for _, a := range unreadable {
		if in.hasPrefix(a.magic) {
			return nil, false, fmt.Errorf("the input is a %s file: %s, or use -file to store it as one record", a.name, a.remedy)
		}
	}
	// The decoder waits for three bytes, which would hold back a first line like "a". No mark begins with ASCII.
	if first := in.peek(1); utf8.Valid(first) || !files.HasMark(in.peek(files.MaxMark)) {
		return in, false, nil
	}
	return files.Decode(in), true, nil
}

// peeker looks at the beginning of a stream. It keeps the error of a look for Read, since a reader may report an error,
// and a terminal its end, only once.
type peeker struct {
	buffer *bufio.Reader
	err    error
}

func newPeeker(r io.Reader) *peeker { return &peeker{buffer: bufio.NewReader(r)} }

// peek returns the first n bytes, or all if there are fewer.
func (p *peeker) peek(n int) []byte {
	if p.err == nil {
		_, p.err = p.buffer.Peek(n)
	}
	head, _ := p.buffer.Peek(min(n, p.buffer.Buffered()))
	return head
}

// hasPrefix stops at the first byte that differs, so a short first line does not have to wait for the next one.
func (p *peeker) hasPrefix(prefix string) bool {
	for n := 1; n <= len(prefix); n++ {
		if string(p.peek(n)) != prefix[:n] {
			return false
		}
	}
	return true
}

func (p *peeker) Read(b []byte) (int, error) {
	if p.err != nil && p.buffer.Buffered() == 0 {
		return 0, p.err
	}
	return p.buffer.Read(b)
}

// gzipReader explains the errors of a gzip.Reader.
type gzipReader struct{ r *gzip.Reader }

func (g gzipReader) Read(b []byte) (int, error) {
	n, err := g.r.Read(b)
	if err != nil && !errors.Is(err, io.EOF) {
		err = gzipError(err)
	}
	return n, err
}

func gzipError(err error) error { return fmt.Errorf("the gzip input is truncated or corrupt: %w", err) }
