// Package sealed has the format of small files that people may read: one line, then a line with its CRC-32C in
// eight hex digits.
package sealed

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Seal returns the file contents for line: the line and its checksum. The line must not contain a line ending.
func Seal(line []byte) []byte {
	return fmt.Appendf(nil, "%s\n%08x\n", line, crc32.Checksum(line, castagnoli))
}

// Open returns the line of a file. ok is false if the file does not verify. Open tolerates a byte-order mark and CRLF
// line endings, which an editor may have added.
func Open(file []byte) (line []byte, ok bool) {
	file = bytes.ReplaceAll(bytes.TrimPrefix(file, []byte("\ufeff")), []byte("\r\n"), []byte("\n"))
	line, _, _ = bytes.Cut(file, []byte("\n"))
	if !bytes.Equal(file, Seal(line)) {
		return nil, false
	}
	return line, true
}

// Marshal returns the contents of a file whose line is v as JSON.
func Marshal(v any) ([]byte, error) {
	line, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	return Seal(line), nil
}

// Unmarshal verifies a file that Marshal made, and decodes its line into v.
func Unmarshal(file []byte, v any) error {
	line, ok := Open(file)
	if !ok {
		return errors.New("its checksum does not verify")
	}
	return json.Unmarshal(line, v)
}
