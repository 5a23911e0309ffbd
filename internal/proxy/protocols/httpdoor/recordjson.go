package httpdoor

import (
	"bytes"
	"encoding/json"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recordjson"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// recordJSON is a record in JSON. recordjson.ParseLine reads the same form.
type recordJSON struct {
	Partition  *uint32         `json:"partition,omitempty"`
	Offset     record.Offset   `json:"offset"`
	Time       time.Time       `json:"time,omitzero"`
	AppendTime time.Time       `json:"append_time,omitzero"`
	Due        time.Time       `json:"due,omitzero"`
	Priority   uint32          `json:"priority,omitempty"`
	Key        any             `json:"key,omitempty"`
	EmptyKey   bool            `json:"empty_key,omitempty"`
	Headers    map[string]any  `json:"headers,omitempty"` // a name that comes several times has a list
	Tombstone  bool            `json:"tombstone,omitempty"`
	NullValue  bool            `json:"null_value,omitempty"`
	Size       int             `json:"size,omitempty"` // of the whole value, if Preview is set
	Preview    any             `json:"preview,omitempty"`
	Value      any             `json:"value,omitempty"` // nil if JSON or Preview is set
	JSON       json.RawMessage `json:"json,omitempty"`
}

// base64Bytes is the form of bytes that are not UTF-8.
type base64Bytes struct {
	Base64 []byte `json:"base64"`
}

// valueForm says how a response shows the values of records.
type valueForm struct {
	asJSON  bool    // a value that is JSON goes into the field "json"
	preview *uint64 // a value with more bytes is cut, and goes into the field "preview"

	// Only a read with_times sets these. In any other, the fields would be the producer's.
	showsDue, showsAppendTime bool

	partition *uint32 // of the records; nil unless the request has the bare name of a topic with several

	splicer *splicer // takes the large values of recordToJSON; nil: they stay in the result
	// savesMemory gives the splicer all values but small ones. That costs a second pass over them.
	savesMemory bool
}

var asStrings valueForm

// inPartition returns the form for the records of a partition, which may be nil.
func (f valueForm) inPartition(partition *uint32) valueForm {
	f.partition = partition
	return f
}

func (f valueForm) cuts(value []byte) bool {
	return f.preview != nil && uint64(len(value)) > *f.preview
}

func (f valueForm) embeds(value []byte) bool {
	return f.asJSON && !f.cuts(value) && recordjson.IsJSON(value)
}

// shown returns the part of value that a response has. Text is cut between two characters.
func (f valueForm) shown(value []byte) []byte {
	if !f.cuts(value) {
		return value
	}
	n := int(*f.preview)
	for start := max(0, n-utf8.UTFMax+1); start < n; start++ {
		if _, size := utf8.DecodeRune(value[start:]); start+size > n && utf8.Valid(value[:start]) {
			return value[:start]
		}
	}
	return value[:n]
}

// omitted returns how many bytes of r a response leaves out.
func (f valueForm) omitted(r *logv1.Record) int {
	return len(r.GetValue()) - len(f.shown(r.GetValue()))
}

func (f valueForm) recordToJSON(r *logv1.Record) *recordJSON {
	if r == nil {
		return nil
	}
	out := &recordJSON{Offset: record.Offset(r.GetOffset()), Time: timeOf(r.GetTimestamp()), Headers: map[string]any{}, Tombstone: r.GetTombstone()}
	out.Partition = f.partition
	out.EmptyKey = recordjson.HasEmptyKey(r)
	out.NullValue = recordjson.HasNullValue(r)
	f.addTimes(out, r)
	switch value := r.GetValue(); {
	case f.cuts(value):
		out.Size = len(value)
		out.Preview = f.valueToJSON(bytes.Clone(f.shown(value))) // so that the value can be freed
	case !f.embeds(value):
		out.Value = f.valueToJSON(value)
	case f.splices(value):
		out.JSON = strconv.AppendQuote(nil, f.splicer.add(value, true))
	default:
		out.JSON = value
	}
	if len(r.GetKey()) > 0 {
		out.Key = bytesToJSON(r.GetKey())
	}
	for _, h := range r.GetHeaders() {
		value := bytesToJSON(h.GetValue())
		if recordjson.HasNullValue(h) {
			value = recordjson.NullHeader{NullValue: true}
		}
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

func (f valueForm) splices(shown []byte) bool {
	return f.splicer != nil && (record.IsLarge(len(shown)) || f.savesMemory && len(shown) > pieceBytes)
}

func (f valueForm) valueToJSON(shown []byte) any {
	if f.splices(shown) {
		return f.splicer.add(shown, false)
	}
	return bytesToJSON(shown)
}

func (f valueForm) addTimes(out *recordJSON, r *logv1.Record) {
	if f.showsDue {
		out.Due = timeOf(recordjson.DueAhead(r))
		out.Priority = r.GetPriority()
	}
	if f.showsAppendTime {
		out.AppendTime = timeOf(r.GetAppendTime())
	}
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
