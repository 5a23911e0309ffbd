package scan

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

// Filter selects the records that meet all its conditions. An empty field is no condition. Only Key has an index.
// Without it, a scan reads every record of its range.
type Filter struct {
	// The record's own time must be in [TimeFrom, TimeUntil). A zero time leaves that end open.
	TimeFrom, TimeUntil time.Time
	Key                 string // the whole key
	Header              string // "name" or "name=value"; the name in any case
	Text                string // in any case, in the value, the key or a header's value
}

// IsZero reports whether f has no conditions.
func (f Filter) IsZero() bool { return !f.hasTime() && f.Key == "" && f.Header == "" && f.Text == "" }

func (f Filter) hasTime() bool { return !f.TimeFrom.IsZero() || !f.TimeUntil.IsZero() }

// maxTextBytes keeps a search's buffer so small that a server need not reserve it.
const maxTextBytes = 1024

// An empty condition is often a script's unset variable, and must not select every record.
var errEmpty = errors.New("must not be empty; omit it to select all records")

// SetKey sets Key from a user's input.
func (f *Filter) SetKey(key string) error {
	if key == "" {
		return errEmpty
	}
	f.Key = key
	return nil
}

// SetHeader sets Header from a user's input.
func (f *Filter) SetHeader(header string) error {
	if name, value, hasValue := strings.Cut(header, "="); name == "" || hasValue && value == "" {
		return errors.New("has an empty name or value; write name=value, or only the name for any value")
	}
	f.Header = header
	return nil
}

// SetText sets Text from a user's input.
func (f *Filter) SetText(text string) error {
	if text == "" {
		return errEmpty
	} else if len(text) > maxTextBytes {
		return fmt.Errorf("has %d bytes, which exceeds the limit of %d; search for a part of it", len(text), maxTextBytes)
	}
	f.Text = text
	return nil
}

// Matcher applies a Filter to encoded records. It is not safe for concurrent use. A nil Matcher selects every record.
type Matcher struct {
	filter      Filter
	name, value []byte // of the header; a nil value stands for any
	text        textFinder
}

// Matcher returns a new Matcher for f, or nil if f has no conditions.
func (f Filter) Matcher() *Matcher {
	if f.IsZero() {
		return nil
	}
	name, value, _ := bytes.Cut([]byte(f.Header), []byte("="))
	return &Matcher{f, name, value, newTextFinder(f.Text)}
}

// Match reports whether the filter selects the record of an encoded ConsumeResponse.
func (m *Matcher) Match(response []byte) bool {
	return m == nil || m.MatchRecord(content(response, responseRecord))
}

// MatchRecord reports whether the filter selects an encoded Record.
func (m *Matcher) MatchRecord(record []byte) bool {
	return m == nil || m.matchTime(record) && m.matchKey(record) && m.matchHeader(record) && m.matchText(record)
}

func (m *Matcher) matchTime(record []byte) bool {
	if !m.filter.hasTime() {
		return true
	}
	timestamp, _ := varint(record, recordTimestamp)
	t := time.Unix(0, int64(timestamp))
	return !t.Before(m.filter.TimeFrom) && (m.filter.TimeUntil.IsZero() || t.Before(m.filter.TimeUntil))
}

func (m *Matcher) matchKey(record []byte) bool {
	return m.filter.Key == "" || string(content(record, recordKey)) == m.filter.Key
}

func (m *Matcher) matchHeader(record []byte) bool {
	return m.filter.Header == "" || anyHeader(record, func(header []byte) bool {
		return bytes.EqualFold(content(header, headerName), m.name) && (m.value == nil || bytes.Equal(content(header, headerValue), m.value))
	})
}

func (m *Matcher) matchText(record []byte) bool {
	return m.filter.Text == "" || m.text.isIn(content(record, recordKey)) || m.text.isIn(content(record, recordValue)) ||
		anyHeader(record, func(header []byte) bool { return m.text.isIn(content(header, headerValue)) })
}

func anyHeader(record []byte, match func(header []byte) bool) bool {
	for encoded := range occurrences(record, recordHeaders, protowire.BytesType) {
		if header, _ := protowire.ConsumeBytes(encoded); match(header) {
			return true
		}
	}
	return false
}
