// Package line is the text form in which the tests and the drivers exchange records. README.md describes it.
package line

import (
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// Record is a Kafka record. Nil bytes are null.
type Record struct {
	Partition int64
	Offset    int64
	Time      int64 // milliseconds since 1970
	Key       []byte
	Value     []byte
	Headers   []Header
}

// Header is a record's header. Its name has no comma.
type Header struct {
	Name  string
	Value []byte
}

const (
	null        = "-"
	fixedFields = 5
)

// String returns the record's line without a line end.
func (r Record) String() string {
	text := fmt.Appendf(nil, "%d,%d,%d,%s,%s", r.Partition, r.Offset, r.Time, encode(r.Key), encode(r.Value))
	for _, h := range r.Headers {
		text = fmt.Appendf(text, ",%s,%s", h.Name, encode(h.Value))
	}
	return string(text)
}

// Parse is the inverse of Record.String.
func Parse(text string) (Record, error) {
	fields := strings.Split(text, ",")
	if len(fields) < fixedFields || (len(fields)-fixedFields)%2 != 0 {
		return Record{}, fmt.Errorf("%q is not a record's line", text)
	}
	var d decoder
	r := Record{
		Partition: d.number(fields[0]),
		Offset:    d.number(fields[1]),
		Time:      d.number(fields[2]),
		Key:       d.bytes(fields[3]),
		Value:     d.bytes(fields[4]),
	}
	for i := fixedFields; i < len(fields); i += 2 {
		r.Headers = append(r.Headers, Header{fields[i], d.bytes(fields[i+1])})
	}
	return r, d.err
}

func encode(b []byte) string {
	if b == nil {
		return null
	}
	return hex.EncodeToString(b)
}

// decoder collects the errors of a line's fields.
type decoder struct{ err error }

func (d *decoder) number(field string) int64 {
	n, err := strconv.ParseInt(field, 10, 64)
	d.err = errors.Join(d.err, err)
	return n
}

func (d *decoder) bytes(field string) []byte {
	if field == null {
		return nil
	}
	b, err := hex.DecodeString(field)
	d.err = errors.Join(d.err, err)
	return b
}
