package record

import (
	"bytes"
	"iter"

	"google.golang.org/protobuf/encoding/protowire"
)

// The headers of a dead letter. Numbers are decimal.
const (
	HeaderDeadPrefix   = "logd-dead-"
	HeaderDeadQueue    = HeaderDeadPrefix + "queue"    // the queue that gave the record up
	HeaderDeadOffset   = HeaderDeadPrefix + "offset"   // the offset of the record in its topic
	HeaderDeadAttempts = HeaderDeadPrefix + "attempts" // the number of delivery attempts
	HeaderDeadCause    = HeaderDeadPrefix + "cause"    // how the last one ended: "given-up", "failed" or "lease-ended"
	HeaderDeadReason   = HeaderDeadPrefix + "reason"   // the reason that the worker gave, if any
)

// HeaderOnlyQueue names, as <topic>/<queue>, the only queue of that topic that delivers a record. A periodic job
// has it, and so has a dead letter that a redrive of v0.5.0 has appended. Other topics ignore it.
const HeaderOnlyQueue = "logd-only-queue"

// fields yields each field of the message b with all its bytes, up to the first malformed one.
func fields(b []byte) iter.Seq2[field, []byte] {
	return func(yield func(field, []byte) bool) {
		for len(b) > 0 {
			f := firstField(b)
			if f.end < 0 || !yield(f, b[:f.end]) {
				return
			}
			b = b[f.end:]
		}
	}
}

// bytesField returns the value of the bytes field num of the message b. If the field is repeated, the last value wins,
// as in protobuf decoders.
func bytesField(b []byte, num protowire.Number) (value []byte) {
	for f, raw := range fields(b) {
		if f.num == num {
			value, _ = protowire.ConsumeBytes(raw[f.start:])
		}
	}
	return value
}

// KeyField returns the key of a record that Check accepts.
func KeyField(rec []byte) []byte { return bytesField(rec, fieldKey) }

// Header returns the value of the last header of rec with that key, or nil.
func Header(rec []byte, key string) (value []byte) {
	for _, raw := range fields(rec) {
		if h := bytesField(raw, fieldHeaders); h != nil && string(bytesField(h, fieldHeaderKey)) == key {
			value = bytesField(h, fieldHeaderValue)
		}
	}
	return value
}

// WithoutHeaders returns a copy of rec that lacks the headers whose keys begin with prefix, which is not empty.
func WithoutHeaders(rec []byte, prefix string) []byte {
	out := make([]byte, 0, len(rec))
	for _, raw := range fields(rec) {
		if !bytes.HasPrefix(bytesField(bytesField(raw, fieldHeaders), fieldHeaderKey), []byte(prefix)) {
			out = append(out, raw...)
		}
	}
	return out
}

// AppendHeader appends a header to rec.
func AppendHeader(rec []byte, key, value string) []byte {
	h := protowire.AppendString(protowire.AppendTag(nil, fieldHeaderKey, protowire.BytesType), key)
	h = protowire.AppendString(protowire.AppendTag(h, fieldHeaderValue, protowire.BytesType), value)
	return protowire.AppendBytes(protowire.AppendTag(rec, fieldHeaders, protowire.BytesType), h)
}

// HeaderErased marks a placeholder.
const HeaderErased = "logd-erased"

// Placeholder takes the place of an erased record, so that offsets have no gaps. It is immutable, and part of format 3.
var Placeholder = AppendHeader(nil, HeaderErased, "true")
