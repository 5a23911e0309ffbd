package audit

import (
	"bufio"
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/logd-io/logd/internal/base/files"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recordjson"
)

// Header is the first line of a digest file.
type Header struct {
	Topic string `json:"topic"`
	// The file covers the offsets [From, Next).
	From uint64 `json:"from"`
	Next uint64 `json:"next"`
	// RetainSeconds is the topic's own retention period. Older records may be absent, unless it is 0.
	RetainSeconds uint64 `json:"retain_seconds"`
	// Previous is the hash of the file before this one. It is zero in the first file.
	Previous Hash `json:"previous"`
	// Raise is set only if the period is longer than in the file before this one.
	Raise Raise `json:"raise,omitzero"`
}

func (h Header) line() []byte {
	b, _ := json.Marshal(h) // none of its fields can fail
	return append(b, '\n')
}

// entry is the line of one record.
type entry struct {
	offset     uint64
	appendTime time.Time
	hash       Hash
	isErasure  bool // the record is an erasure's tombstone, which compaction removes
}

// The text around an entry's values. The head fixes each byte of a file, so the parser needs to know no other spelling.
// encoding/json would take longer than hashing the record.
const (
	beforeOffset = `{"offset":`
	beforeTime   = `,"append_time":"`
	beforeHash   = `","hash":"`
	recordEnd    = `"}` + "\n"
	erasureEnd   = `","erasure":true}` + "\n"
)

func (e entry) appendLine(b []byte) []byte {
	b = strconv.AppendUint(append(b, beforeOffset...), e.offset, 10)
	b = e.appendTime.UTC().AppendFormat(append(b, beforeTime...), time.RFC3339Nano)
	b = hex.AppendEncode(append(b, beforeHash...), e.hash[:])
	if e.isErasure {
		return append(b, erasureEnd...)
	}
	return append(b, recordEnd...)
}

func parseEntry(line []byte) (e entry, ok bool) {
	rest, hasStart := bytes.CutPrefix(line, []byte(beforeOffset))
	offset, rest, _ := bytes.Cut(rest, []byte(beforeTime))
	appendTime, rest, _ := bytes.Cut(rest, []byte(beforeHash))
	digits := hex.EncodedLen(len(e.hash))
	if !hasStart || len(rest) < digits {
		return e, false
	}
	e.isErasure = string(rest[digits:]) == erasureEnd
	hasEnd := e.isErasure || string(rest[digits:]) == recordEnd
	var offsetErr error
	e.offset, offsetErr = strconv.ParseUint(string(offset), 10, 64)
	timeErr := e.appendTime.UnmarshalText(appendTime)
	_, hashErr := hex.Decode(e.hash[:], rest[:digits])
	return e, hasEnd && errors.Join(offsetErr, timeErr, hashErr) == nil
}

// bufferSize is for reading and writing files. It also limits a line of a digest.
const bufferSize = 64 << 10

// fileReader parses one digest file.
type fileReader struct {
	Header
	path  string
	in    *bufio.Reader
	lines uint64
	next  uint64 // the lowest offset that the next entry may have
}

// newFileReader reads the header. path is for error messages.
func newFileReader(path string, r io.Reader) (*fileReader, error) {
	f := &fileReader{path: path, in: bufio.NewReaderSize(r, bufferSize)}
	line, err := f.readLine()
	if err != nil {
		return nil, err
	}
	if files.HasMark(line) || bytes.ContainsAny(line, "\r\x00") {
		return nil, f.broken("its line ends or its encoding were converted, as by an editor or Git; copy digests byte for byte")
	}
	if err := recordjson.Decode(line, &f.Header); err != nil {
		return nil, f.broken("this is not the header of a digest: " + err.Error())
	}
	if record.CheckTopic(f.Topic) != nil || f.From > f.Next {
		return nil, f.broken("the header lacks a valid topic or range")
	}
	f.next = f.From
	return f, nil
}

// readLine returns an empty line at the end of the file. It cuts a line that is too long, which then does not parse.
func (f *fileReader) readLine() ([]byte, error) {
	f.lines++
	line, err := f.in.ReadSlice('\n')
	if errors.Is(err, io.EOF) || errors.Is(err, bufio.ErrBufferFull) {
		err = nil
	}
	return line, err
}

// eachEntry calls fn with the file's entries, whose offsets ascend within the header's range.
func (f *fileReader) eachEntry(fn func(entry) error) error {
	for {
		line, err := f.readLine()
		if err != nil || len(line) == 0 {
			return err
		}
		e, ok := parseEntry(line)
		if !ok {
			return f.broken(fmt.Sprintf("the file was edited or cut: %.60q is not a line as logd writes it", line))
		}
		if e.offset < f.next || e.offset >= f.Next {
			return f.broken(fmt.Sprintf("offset %d is outside [%d, %d)", e.offset, f.next, f.Next))
		}
		f.next = e.offset + 1
		if err := fn(e); err != nil {
			return err
		}
	}
}

func (f *fileReader) broken(why string) error {
	return brokenChain("%s, line %d: %s", f.path, f.lines, why)
}
