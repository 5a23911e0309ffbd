package recordjson

import (
	"encoding/json"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// Kafka tells null from empty bytes. A line needs extra fields for that, since JSON's null already means empty.

// NullHeader stands for a null value where headers are an object of names and values.
type NullHeader struct {
	NullValue bool `json:"null_value"`
}

func isNullValue(raw json.RawMessage) bool {
	var h NullHeader
	return Decode(raw, &h) == nil && h.NullValue
}

// Valued is a record or a header.
type Valued interface {
	GetValue() []byte
	GetNullValue() bool
}

// HasNullValue returns the field "null_value". It counts only beside an empty value.
func HasNullValue(v Valued) bool { return v.GetNullValue() && len(v.GetValue()) == 0 }

// HasEmptyKey returns the field "empty_key". It counts only without a key.
func HasEmptyKey(r *logv1.Record) bool { return r.GetEmptyKey() && len(r.GetKey()) == 0 }
