package scan

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"math"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// chunkBytes is how much of a value is folded at a time, so that a large one takes no more memory than a small one.
const chunkBytes = 2048

// textFinder finds a text in any case. It folds a value to one case, and leaves the search to bytes.Contains.
type textFinder struct{ folded, buffer []byte }

func newTextFinder(text string) textFinder {
	folded, _ := appendFolded(nil, []byte(text), math.MaxInt, false)
	return textFinder{folded: folded}
}

// isIn reports whether value contains the text, either as it is or once its JSON escapes are decoded.
func (f *textFinder) isIn(value []byte) bool {
	return f.search(value, false) || bytes.IndexByte(value, '\\') >= 0 && f.search(value, true)
}

func (f *textFinder) search(value []byte, unescape bool) bool {
	overlap := len(f.folded) // a match may span two chunks
	f.buffer = f.buffer[:0]
	for {
		f.buffer, value = appendFolded(f.buffer, value, 2*overlap+chunkBytes, unescape)
		if found := bytes.Contains(f.buffer, f.folded); found || len(value) == 0 {
			return found
		}
		f.buffer = append(f.buffer[:0], f.buffer[len(f.buffer)-overlap:]...)
	}
}

// appendFolded appends text to dst in lower case, until dst has at least limit bytes. Bytes that are not UTF-8 stay as they are.
func appendFolded(dst, text []byte, limit int, unescape bool) (_, rest []byte) {
	const ones, highBits = 0x0101010101010101, 0x8080808080808080
	for len(text) > 0 && len(dst) < limit {
		if len(text) >= 8 {
			// Eight ASCII bytes at once. Adding 0x80-c sets the high bit of each byte that is at least c.
			word := binary.LittleEndian.Uint64(text)
			between := func(low, high uint64) uint64 { return (word + (0x80-low)*ones) &^ (word + (0x7f-high)*ones) & highBits }
			if word&highBits == 0 && (!unescape || between('\\', '\\') == 0) {
				dst = binary.LittleEndian.AppendUint64(dst, word|between('A', 'Z')>>2)
				text = text[8:]
				continue
			}
		}
		r, size := utf8.DecodeRune(text)
		if r == '\\' && unescape {
			r, size = decodeEscape(text)
		}
		if r == utf8.RuneError && size == 1 {
			dst = append(dst, text[0])
		} else {
			dst = utf8.AppendRune(dst, fold(r))
		}
		text = text[size:]
	}
	return dst, text
}

// fold goes through the upper case, since a letter can have two lower ones, like σ and ς.
func fold(r rune) rune { return unicode.ToLower(unicode.ToUpper(r)) }

// decodeEscape decodes the JSON escape at the start of text. A backslash that begins none stands for itself.
func decodeEscape(text []byte) (_ rune, size int) {
	const unitBytes = len(`\u0000`)
	if first, ok := decodeUnit(text); ok {
		second, _ := decodeUnit(text[unitBytes:])
		if pair := utf16.DecodeRune(first, second); pair != utf8.RuneError {
			return pair, 2 * unitBytes
		}
		return first, unitBytes
	}
	if len(text) > 1 {
		if i := strings.IndexByte(`"\/bfnrt`, text[1]); i >= 0 {
			return rune("\"\\/\b\f\n\r\t"[i]), 2
		}
	}
	return '\\', 1
}

// decodeUnit decodes a UTF-16 code unit like \u00fc at the start of text.
func decodeUnit(text []byte) (_ rune, ok bool) {
	var unit [2]byte
	if len(text) < 6 || string(text[:2]) != `\u` {
		return 0, false
	} else if _, err := hex.Decode(unit[:], text[2:6]); err != nil {
		return 0, false
	}
	return rune(binary.BigEndian.Uint16(unit[:])), true
}
