package recordjson

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"iter"
	"strings"
	"unicode/utf8"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// Fields names the fields of a document that hold its record's key, time, request id and due time. An empty name means none.
//
// "a.b" is the field of that name, or else the field b of the object a. A missing field is an error, since its name may
// be misspelt, unless the name ends with "?". A field that is null gives no key, time or due time.
type Fields struct{ Key, Time, ID, Due string }

// Line returns the line of a record whose value is a copy of the document, without the white space around it.
func (f Fields) Line(document []byte) (Line, error) {
	var value json.RawMessage
	if err := Decode(document, &value); err != nil {
		return Line{}, err
	}
	if len(value) > record.MaxBytes { // before its fields take memory
		return Line{}, ErrTooLarge
	}
	if f == (Fields{}) {
		return Line{Record: &logv1.Record{Value: value}}, nil
	}
	object := objectOf(value)
	key, keyErr := parseField(object, f.Key, ParseScalar)
	timestamp, timeErr := parseField(object, f.Time, parseTimeValue)
	id, idErr := parseField(object, f.ID, parseID)
	due, dueErr := parseField(object, f.Due, parseDueValue)
	line := Line{Record: &logv1.Record{Value: value, Key: key, Timestamp: timestamp}, Due: due, ID: id}
	if err := cmp.Or(keyErr, timeErr, idErr, dueErr, f.CheckHasID(line)); err != nil {
		return Line{}, err
	}
	return line, nil
}

type object map[string]json.RawMessage

// objectOf returns the fields of a value. A value that is not an object has none.
func objectOf(value json.RawMessage) (o object) {
	_ = json.Unmarshal(value, &o) // leaves o empty
	return o
}

// maxDepth limits the dots in a name, since each level of a document is decoded again.
const maxDepth = 16

func parseField[T any](o object, name string, parse func(json.RawMessage) (T, error)) (v T, err error) {
	if name == "" {
		return v, nil
	}
	path, isOptional := strings.CutSuffix(name, "?")
	if strings.Count(path, ".") >= maxDepth {
		return v, fmt.Errorf("the field %.80q exceeds the limit of %d levels", path, maxDepth)
	}
	switch raw := o.find(path); {
	case raw == nil && !isOptional:
		return v, fmt.Errorf("the field %.80q is missing; write %.81q if some records lack it", path, path+"?")
	case isComposite(raw):
		return v, fmt.Errorf("the field %.80q holds %.40s; name a field that holds a string or a number, like customer.id", path, raw)
	default:
		v, err = parse(raw)
		if err != nil {
			return v, fmt.Errorf("the field %.80q: %w", path, err)
		}
		return v, nil
	}
}

// find returns the value at path, or nil.
func (o object) find(path string) json.RawMessage {
	if value, ok := o[path]; ok {
		return value
	}
	for i, c := range path {
		if c == '.' && o[path[:i]] != nil {
			if value := objectOf(o[path[:i]]).find(path[i+1:]); value != nil {
				return value
			}
		}
	}
	return nil
}

// ErrTooLarge says that a document cannot fit into a record.
var ErrTooLarge = fmt.Errorf("exceeds the record limit of %d bytes", record.MaxBytes)

// IsJSON returns whether a record's value can be shown in the field "json".
func IsJSON(value []byte) bool { return json.Valid(value) && utf8.Valid(value) }

// OneLine yields a JSON value in pieces, without its line breaks and the white space around each line. That keeps its
// meaning, since a JSON string contains no raw line break.
func OneLine(value []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for line := range bytes.FieldsFuncSeq(value, func(c rune) bool { return c == '\n' || c == '\r' }) {
			if !yield(bytes.Trim(line, " \t")) {
				return
			}
		}
	}
}
