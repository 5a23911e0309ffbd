package produce

import (
	"bufio"
	"compress/gzip"
	"errors"
	"fmt"
	"io"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
)

// byteOrderMarks begin text in these encodings. The mark of UTF-32 comes first, since it begins with that of UTF-16.
var byteOrderMarks = []struct {
	mark, name string
	encoding   encoding.Encoding // nil: the text needs no conversion
}{
	{"\xef\xbb\xbf", "UTF-8", nil},
	{"\xff\xfe\x00\x00", "UTF-32", utf32.UTF32(utf32.LittleEndian, utf32.IgnoreBOM)},
	{"\x00\x00\xfe\xff", "UTF-32", utf32.UTF32(utf32.BigEndian, utf32.IgnoreBOM)},
	{"\xff\xfe", "UTF-16", unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)},
	{"\xfe\xff", "UTF-16", unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)},
}

// archives are formats whose "lines" would be garbage.
var archives = []struct{ magic, name, remedy string }{
	{"\x28\xb5\x2f\xfd", "zstd", "pipe it from 'zstd -dc'"},
	{"\xfd7zXZ\x00", "xz", "pipe it from 'xz -dc'"},
	{"BZh91AY&SY", "bzip2", "pipe it from 'bzip2 -dc'"},
	{"PK\x03\x04", "zip", "pipe it from 'unzip -p', save it as CSV if it is a spreadsheet"},
}

const gzipMagic = "\x1f\x8b\x08"

// decode decompresses gzip, and converts text with a byte-order mark to UTF-8 without one. It also returns the name
// of the encoding that the mark stands for, or "".
func decode(r io.Reader) (_ io.Reader, marked string, _ error) {
	in := newPeeker(r)
	if in.hasPrefix(gzipMagic) {
		unzipped, err := gzip.NewReader(in)
		if err != nil {
			return nil, "", gzipError(err)
		}
		in = newPeeker(gzipReader{unzipped})
	}
	for _, a := range archives {
		if in.hasPrefix(a.magic) {
			return nil, "", fmt.Errorf("the input is a %s file: %s, or use -file to store it as one record", a.name, a.remedy)
		}
	}
	for _, m := range byteOrderMarks {
		if !in.hasPrefix(m.mark) {
			continue
		}
		_, _ = in.buffer.Discard(len(m.mark)) // the mark is in the buffer
		if m.encoding == nil {
			return in, m.name, nil
		}
		return m.encoding.NewDecoder().Reader(in), m.name, nil
	}
	return in, "", nil
}

// peeker looks at the beginning of a stream. It keeps the error of a look for Read, since a reader may report an error,
// and a terminal its end, only once.
type peeker struct {
	buffer *bufio.Reader
	err    error
}

func newPeeker(r io.Reader) *peeker { return &peeker{buffer: bufio.NewReader(r)} }

// hasPrefix stops at the first byte that differs, so a short first line does not have to wait for the next one.
func (p *peeker) hasPrefix(prefix string) bool {
	for n := 1; n <= len(prefix); n++ {
		if p.err == nil {
			_, p.err = p.buffer.Peek(n)
		}
		if head, _ := p.buffer.Peek(min(n, p.buffer.Buffered())); string(head) != prefix[:n] {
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
