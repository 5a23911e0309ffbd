package files

import (
	"bytes"
	"fmt"
	"io"
	"regexp"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Mark is the byte-order mark as a character. Decoding removes the first one, but cat leaves one before each file.
const Mark = "\ufeff"

// TrimMark removes the Mark with which a line of decoded text begins, if any.
func TrimMark(line []byte) []byte { return bytes.TrimPrefix(line, []byte(Mark)) }

// newDecoder is the one way from bytes to text. It drops a byte-order mark, and converts to UTF-8 if the mark is that of
// UTF-16. All other bytes pass unchanged.
func newDecoder() transform.Transformer { return unicode.BOMOverride(transform.Nop) }

// Decode returns what r contains, without a byte-order mark, and in UTF-8 if the mark is that of UTF-16.
func Decode(r io.Reader) io.Reader { return transform.NewReader(r, newDecoder()) }

// MaxMark is the length of the longest byte-order mark.
const MaxMark = len(Mark)

// HasMark returns whether Decode would change an input that begins with head. It looks at MaxMark bytes.
func HasMark(head []byte) bool {
	head = head[:min(len(head), MaxMark)]
	out, _, _ := transform.Bytes(newDecoder(), head) // head may end within a character
	return !bytes.Equal(out, head)
}

// UTF8 is Decode for bytes in memory. If they have no line feed, their carriage returns become line feeds.
func UTF8(content []byte) ([]byte, error) {
	out, _, err := transform.Bytes(newDecoder(), content)
	if !bytes.ContainsRune(out, '\n') {
		out = bytes.ReplaceAll(out, []byte{'\r'}, []byte{'\n'})
	}
	return out, err
}

var comment = regexp.MustCompile(`(#|^//|\s//).*`)

// Text is UTF8 for content that cannot be binary. It refuses any other encoding, in which a name like "zoë" would
// silently match nothing. A comment may have any encoding, so that it never keeps a node from starting.
func Text(content []byte) ([]byte, error) {
	text, err := UTF8(content)
	if err != nil {
		return nil, err
	}
	number := 0
	for line := range bytes.Lines(text) {
		number++
		isValid := utf8.Valid(line) || utf8.Valid(comment.ReplaceAll(line, nil))
		if !isValid || bytes.IndexByte(line, 0) >= 0 {
			return nil, fmt.Errorf("line %d has invalid UTF-8 or a zero byte: save it as UTF-8", number)
		}
	}
	return text, nil
}
