package record

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
)

// Field numbers of node.v1.AppendRequest.
const (
	appendProducer      = 1
	appendEpoch         = 2
	appendFirstSequence = 3
	appendCount         = 4
	appendTraceparent   = 7
	appendParts         = 8
)

// Window is how many batches of a producer the state machine remembers for deduplication. A producer may leave
// no more than that unacknowledged. The value is part of the wire format and of the stored format.
const Window = 5

// maxTraceparent is the length of a traceparent of the only version that exists.
const maxTraceparent = 55

// AppendRequest is a node.v1.AppendRequest: a batch on its way from a proxy to the leader.
type AppendRequest struct {
	Producer      [16]byte // zero: the batch is not deduplicated
	Epoch         uint32
	FirstSequence uint64
	Count         uint32
	Traceparent   []byte // the span that the batch belongs to; empty: it is not traced
	Parts         []Part // Count is the sum of their counts
}

// InvalidError reports an invalid field of a message. No retry makes it valid.
type InvalidError struct{ Field, Why string }

func (e *InvalidError) Error() string { return e.Field + ": " + e.Why }

// HeadOfParts encodes everything in r that precedes its parts. It ignores r.Parts: the sender adds them with
// AppendPartHead.
func (r *AppendRequest) HeadOfParts() []byte {
	b := make([]byte, 0, 80+len(r.Traceparent))
	b = protowire.AppendTag(b, appendProducer, protowire.BytesType)
	b = protowire.AppendBytes(b, r.Producer[:])
	b = protowire.AppendTag(b, appendEpoch, protowire.VarintType)
	b = protowire.AppendVarint(b, uint64(r.Epoch))
	b = protowire.AppendTag(b, appendFirstSequence, protowire.VarintType)
	b = protowire.AppendVarint(b, r.FirstSequence)
	b = protowire.AppendTag(b, appendCount, protowire.VarintType)
	b = protowire.AppendVarint(b, uint64(r.Count))
	if len(r.Traceparent) > 0 {
		b = protowire.AppendTag(b, appendTraceparent, protowire.BytesType)
		b = protowire.AppendBytes(b, r.Traceparent)
	}
	return b
}

// ParseAppend decodes an AppendRequest, whose records and Traceparent are slices of b. It checks the names of topics,
// but not the records. The error is a *StructureError or an *InvalidError. A malformed done token becomes the zero
// Mark.
func ParseAppend(b []byte) (r AppendRequest, err error) {
	for len(b) > 0 {
		f := firstField(b)
		want := f.typ
		switch f.num {
		case appendProducer, appendTraceparent, appendParts:
			want = protowire.BytesType
		case appendEpoch, appendFirstSequence, appendCount:
			want = protowire.VarintType
		}
		if f.end < 0 || f.typ != want {
			return r, f.refusal(InRequest, want)
		}
		value := b[f.start:f.end]
		switch f.num {
		case appendProducer:
			r.Producer, err = id16(value, "producer_id")
		case appendEpoch:
			r.Epoch, err = asUint32(value, "epoch")
		case appendFirstSequence:
			r.FirstSequence, _ = protowire.ConsumeVarint(value)
		case appendCount:
			r.Count, err = asUint32(value, "count")
		case appendParts:
			err = r.addPart(value)
		case appendTraceparent:
			r.Traceparent, _ = protowire.ConsumeBytes(value)
			if len(r.Traceparent) > maxTraceparent {
				r.Traceparent = nil // a batch is not refused for its trace
			}
		}
		if err != nil {
			return r, err
		}
		b = b[f.end:]
	}
	switch {
	case r.Count == 0:
		return r, &InvalidError{"count", "a batch must have at least one record"}
	case r.FirstSequence+uint64(r.Count) < r.FirstSequence:
		return r, &InvalidError{"first_sequence", "the sequence overflows"}
	}
	return r, r.checkParts()
}

// id16 returns the id in the value of a bytes field. A valid id is absent, empty, or 16 bytes that are not all zero.
func id16(value []byte, field string) (id [16]byte, err error) {
	b, _ := protowire.ConsumeBytes(value)
	return asID(b, field)
}

func asID(b []byte, field string) (id [16]byte, err error) {
	switch {
	case len(b) == 0:
		return id, nil
	case len(b) != len(id):
		return id, &InvalidError{field, fmt.Sprintf("%d bytes, not 16", len(b))}
	}
	copy(id[:], b)
	if id == [16]byte{} {
		// Zero stands for no id, so the batch would silently lose its deduplication.
		return id, &InvalidError{field, "all zero"}
	}
	return id, nil
}

// asUint32 refuses a value that protobuf would cut to 32 bits, since a count or an epoch
// then means something else.
func asUint32(value []byte, field string) (uint32, error) {
	n, _ := protowire.ConsumeVarint(value)
	if n > 1<<32-1 {
		return 0, &InvalidError{field, fmt.Sprintf("%d does not fit 32 bits", n)}
	}
	return uint32(n), nil
}
