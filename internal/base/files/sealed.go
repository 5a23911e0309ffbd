package files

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

// Unseal returns the line of a file. ok is false if the file does not verify. Unseal tolerates a byte-order mark and CRLF
// line endings, which an editor may have added.
func Unseal(file []byte) (line []byte, ok bool) {
	file = bytes.ReplaceAll(TrimMark(file), []byte("\r\n"), []byte("\n"))
	line, _, _ = bytes.Cut(file, []byte("\n"))
	if !bytes.Equal(file, Seal(line)) {
		return nil, false
	}
	return line, true
}

// SealJSON returns the contents of a file whose line is v as JSON.
func SealJSON(v any) ([]byte, error) {
	line, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	return Seal(line), nil
}

// UnsealJSON verifies a file that SealJSON made, and decodes its line into v.
func UnsealJSON(file []byte, v any) error {
	line, ok := Unseal(file)
	if !ok {
		return errors.New("its checksum does not verify")
	}
	return json.Unmarshal(line, v)
}
