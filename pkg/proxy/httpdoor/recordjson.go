package httpdoor

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/record"
)

// recordJSON is a record in JSON. parseRecord reads the same form.
type recordJSON struct {
	Offset  record.Offset  `json:"offset"`
	Time    time.Time      `json:"time,omitzero"`
	Key     any            `json:"key,omitempty"`
	Headers map[string]any `json:"headers,omitempty"` // a name that comes several times has a list
	Value   any            `json:"value"`
}

// base64Bytes is the form of bytes that are not UTF-8.
type base64Bytes struct {
	Base64 []byte `json:"base64"`
}

func recordToJSON(r *logv1.Record) *recordJSON {
	if r == nil {
		return nil
	}
	out := &recordJSON{Offset: record.Offset(r.GetOffset()), Time: timeOf(r.GetTimestamp()), Value: bytesToJSON(r.GetValue()), Headers: map[string]any{}}
	if len(r.GetKey()) > 0 {
		out.Key = bytesToJSON(r.GetKey())
	}
	for _, h := range r.GetHeaders() {
		value := bytesToJSON(h.GetValue())
		switch before := out.Headers[h.GetKey()].(type) {
		case nil:
		case []any:
			value = append(before, value)
		default:
			value = []any{before, value}
		}
		out.Headers[h.GetKey()] = value
	}
	return out
}

func bytesToJSON(b []byte) any {
	if utf8.Valid(b) {
		return string(b)
	}
	return base64Bytes{b}
}

// timeOf returns the time of Unix nanoseconds, and the zero time for 0.
func timeOf(ns int64) time.Time {
	if ns == 0 {
		return time.Time{}
	}
	return time.Unix(0, ns).UTC()
}

// parseRecord returns the record of a JSON line. It ignores an offset, so that a list can be
// appended to another topic.
func parseRecord(line []byte) (*logv1.Record, error) {
	var input struct {
		Offset  uint64               `json:"offset"`
		Time    time.Time            `json:"time"`
		Key     inputBytes           `json:"key"`
		Headers map[string]inputList `json:"headers"`
		Value   *inputBytes          `json:"value"`
	}
	if err := decodeJSON(line, &input); err != nil {
		return nil, err
	}
	if input.Value == nil {
		return nil, errors.New("the value is missing")
	}
	r := &logv1.Record{Value: *input.Value, Key: input.Key}
	if !input.Time.IsZero() {
		if r.Timestamp = input.Time.UnixNano(); !time.Unix(0, r.Timestamp).Equal(input.Time) {
			return nil, fmt.Errorf("a record cannot have a time in the year %d", input.Time.Year())
		}
	}
	for _, name := range slices.Sorted(maps.Keys(input.Headers)) {
		for _, value := range input.Headers[name] {
			r.Headers = append(r.Headers, &logv1.Header{Key: name, Value: value})
		}
	}
	return r, nil
}

// inputBytes decodes what bytesToJSON returns.
type inputBytes []byte

func (g *inputBytes) UnmarshalJSON(raw []byte) error {
	var text string
	if json.Unmarshal(raw, &text) == nil {
		// The decoder puts U+FFFD in the place of half a surrogate pair.
		if n := strings.Count(text, "\ufffd"); n > 0 && n > bytes.Count(raw, []byte("\ufffd"))+bytes.Count(bytes.ToLower(raw), []byte(`\ufffd`)) {
			return errors.New("a string has half of a surrogate pair")
		}
		*g = []byte(text)
		return nil
	}
	var binary base64Bytes
	if decodeJSON(raw, &binary) != nil || binary.Base64 == nil {
		return fmt.Errorf(`%.40s is neither a string nor {"base64":"..."} with valid base64`, raw)
	}
	*g = binary.Base64
	return nil
}

// inputList decodes the values of a header: one, or a list.
type inputList []inputBytes

func (g *inputList) UnmarshalJSON(raw []byte) error {
	if raw[0] == '[' {
		return json.Unmarshal(raw, (*[]inputBytes)(g))
	}
	*g = make(inputList, 1)
	return (*g)[0].UnmarshalJSON(raw)
}
