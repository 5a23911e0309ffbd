// Package batched is the client's side of a consume stream that has with_batches. A server that does not know that field
// sends one record in each response, and callers see no difference. Nor do they see whether records have travelled in
// compressed frames. The proxy reads and passes on such frames with this package too.
package batched

import (
	"fmt"
	"iter"

	"google.golang.org/protobuf/encoding/protowire"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// Each calls fn with the responses that a cursor's stream without batches has in place of res, until fn fails. fn owns them.
func Each(res *logv1.ConsumeResponse, fn func(*logv1.ConsumeResponse) error) error {
	records, tokens := res.Records, res.DoneTokens
	if len(records) == 0 {
		return fn(res)
	}
	if len(tokens) != len(records) {
		return fmt.Errorf("the server sent %d records with %d done tokens", len(records), len(tokens))
	}
	res.Records, res.DoneTokens = nil, nil
	partition := res.Partition
	for i, rec := range records {
		if i > 0 { // the other fields belong to the first record
			res = &logv1.ConsumeResponse{Partition: partition}
		}
		res.Record = rec
		res.Done = tokens[i]
		if err := fn(res); err != nil {
			return err
		}
	}
	return nil
}

// EachEncoded is Each for an encoded response without a cursor. What fn gets is valid until it returns.
func EachEncoded(response []byte, fn func([]byte) error) error {
	var single []byte
	hasRecords := false
	for f := range fieldsOf(response) {
		if f.tag == tagRecords {
			hasRecords = true
		} else {
			single = append(single, f.whole...) // for the first record
		}
	}
	if !hasRecords {
		return fn(response)
	}
	for f := range fieldsOf(response) {
		if f.tag != tagRecords {
			continue
		}
		single = protowire.AppendBytes(protowire.AppendVarint(single, tagRecord), f.content)
		if err := fn(single); err != nil {
			return err
		}
		single = single[:0]
	}
	return nil
}

// field is one field of an encoded message.
type field struct {
	tag     uint64
	whole   []byte
	content []byte // only if it has a length
}

// number returns the value of a field whose wire type is 0.
func (f field) number() uint64 {
	_, tagSize := protowire.ConsumeVarint(f.whole)
	n, _ := protowire.ConsumeVarint(f.whole[tagSize:])
	return n
}

// fieldsOf yields the fields of a message. A malformed rest comes as one field with the tag 0.
func fieldsOf(message []byte) iter.Seq[field] {
	return func(yield func(field) bool) {
		for rest := message; len(rest) > 0; {
			f := firstField(rest)
			if !yield(f) {
				return
			}
			rest = rest[len(f.whole):]
		}
	}
}

func firstField(b []byte) field {
	tag, start := protowire.ConsumeVarint(b)
	if tag&7 == bytesType {
		if content, size := protowire.ConsumeBytes(b[start:]); size > 0 {
			return field{tag, b[:start+size], content}
		}
	}
	if _, _, size := protowire.ConsumeField(b); size > 0 {
		return field{tag: tag, whole: b[:size]}
	}
	return field{whole: b}
}
