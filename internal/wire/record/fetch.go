package record

import (
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// Field numbers of node.v1.FetchResponse and Batch.
const (
	fetchBatches   = 1
	fetchNext      = 2 // named "visible" in the .proto file
	fetchClean     = 6
	fetchHorizon   = 7
	fetchDecidedAt = 11

	batchFirst     = 1
	batchCount     = 2
	batchRecords   = 3
	batchTimestamp = 4
	batchPosition  = 5
	batchGapEnd    = 8
)

// ErrMalformedFetch is the error for a node.v1.FetchResponse that does not parse.
var ErrMalformedFetch = errors.New("malformed response from a node")

// AppendFetched appends batches to the pieces of an encoded node.v1.FetchResponse. The records are not copied: they are pieces
// of their own. A response may have thousands of batches, so their heads are encoded by hand too.
func AppendFetched(out [][]byte, batches []Batch) [][]byte {
	out = slices.Grow(out, 2*len(batches)+1)
	var scratch [64]byte
	for _, b := range batches {
		inner := protowire.AppendTag(scratch[:0], batchFirst, protowire.VarintType)
		inner = protowire.AppendVarint(inner, uint64(b.First))
		inner = protowire.AppendTag(inner, batchCount, protowire.VarintType)
		inner = protowire.AppendVarint(inner, uint64(b.Count))
		inner = protowire.AppendTag(inner, batchTimestamp, protowire.VarintType)
		inner = protowire.AppendVarint(inner, uint64(b.Timestamp))
		if uint64(b.Position) != uint64(b.First) {
			inner = protowire.AppendTag(inner, batchPosition, protowire.VarintType)
			inner = protowire.AppendVarint(inner, uint64(b.Position))
		}
		if b.GapEnd != 0 {
			inner = protowire.AppendTag(inner, batchGapEnd, protowire.VarintType)
			inner = protowire.AppendVarint(inner, uint64(b.GapEnd))
		}
		inner = protowire.AppendTag(inner, batchRecords, protowire.BytesType)
		inner = protowire.AppendVarint(inner, uint64(len(b.Records)))
		head := protowire.AppendTag(make([]byte, 0, len(inner)+12), fetchBatches, protowire.BytesType)
		head = protowire.AppendVarint(head, uint64(len(inner)+len(b.Records)))
		out = append(out, append(head, inner...), b.Records)
	}
	return out
}

// EachBatch calls fn for each batch of an encoded FetchResponse, in order, and returns ErrMalformedFetch or the first error of
// fn. The records are slices of resp.
func EachBatch(resp []byte, fn func(Batch) error) error {
	for len(resp) > 0 {
		num, typ, n := protowire.ConsumeTag(resp)
		if n < 0 {
			return ErrMalformedFetch
		}
		resp = resp[n:]
		if num != fetchBatches || typ != protowire.BytesType {
			n = protowire.ConsumeFieldValue(num, typ, resp)
			if n < 0 {
				return ErrMalformedFetch
			}
			resp = resp[n:]
			continue
		}
		v, n := protowire.ConsumeBytes(resp)
		if n < 0 {
			return ErrMalformedFetch
		}
		resp = resp[n:]
		b, err := parseBatch(v)
		if err != nil {
			return err
		}
		if err := fn(b); err != nil {
			return err
		}
	}
	return nil
}

// NextPosition returns the position below which records are readable on the node that sent resp, or 0 if the response
// lacks that field. resp must be a FetchResponse that EachBatch has accepted.
func NextPosition(resp []byte) Position {
	next, _ := lastVarint(resp, fetchNext)
	return Position(next)
}

// lastVarint returns the value of a message's field. It stops where the message is malformed.
func lastVarint(message []byte, field protowire.Number) (value uint64, ok bool) {
	for len(message) > 0 {
		num, typ, n := protowire.ConsumeTag(message)
		if n < 0 {
			break
		}
		message = message[n:]
		n = protowire.ConsumeFieldValue(num, typ, message)
		if n < 0 {
			break
		}
		if num == field && typ == protowire.VarintType {
			value, _ = protowire.ConsumeVarint(message)
			ok = true
		}
		message = message[n:]
	}
	return value, ok
}

// parseBatch decodes a node.v1.Batch. It skips unknown fields that nodes of later versions may add, even protobuf
// groups. That is safe because a node's response is never stored.
func parseBatch(v []byte) (b Batch, err error) {
	hasPosition := false
	for len(v) > 0 {
		num, typ, n := protowire.ConsumeTag(v)
		if n < 0 {
			return b, ErrMalformedFetch
		}
		v = v[n:]
		var number uint64
		switch {
		case num == batchFirst && typ == protowire.VarintType:
			number, n = protowire.ConsumeVarint(v)
			b.First = Offset(number)
		case num == batchCount && typ == protowire.VarintType:
			number, n = protowire.ConsumeVarint(v)
			b.Count = uint32(number)
		case num == batchTimestamp && typ == protowire.VarintType:
			number, n = protowire.ConsumeVarint(v)
			b.Timestamp = int64(number)
		case num == batchPosition && typ == protowire.VarintType:
			number, n = protowire.ConsumeVarint(v)
			b.Position = Position(number)
			hasPosition = true
		case num == batchGapEnd && typ == protowire.VarintType:
			number, n = protowire.ConsumeVarint(v)
			b.GapEnd = Offset(number)
		case num == batchRecords && typ == protowire.BytesType:
			b.Records, n = protowire.ConsumeBytes(v)
		default:
			n = protowire.ConsumeFieldValue(num, typ, v)
		}
		if n < 0 {
			return b, ErrMalformedFetch
		}
		v = v[n:]
	}
	if !hasPosition {
		b.Position = Position(b.First) // a node leaves it out if both are the same number
	}
	if b.GapEnd != 0 && (b.GapEnd <= b.First || b.Count > 0 || len(b.Records) > 0) {
		return b, ErrMalformedFetch
	}
	if b.Next() < b.First || b.PositionAfter() < b.Position {
		// An offset that wraps around would send a reader back to the beginning.
		return b, ErrMalformedFetch
	}
	return b, nil
}

// At returns the record at the given offset in an encoded FetchResponse, as a slice of resp, and its batch, which
// may be a hole.
func At(resp []byte, offset Offset) (found []byte, in Batch, err error) {
	ok := false
	err = EachBatch(resp, func(b Batch) error {
		if ok || !b.Has(offset) {
			return nil
		}
		ok = true
		in = b
		for at, rest := b.First, b.Records; at <= offset && !b.IsHole(); at++ {
			var err error
			found, rest, err = Cut(rest)
			if err != nil {
				return ErrMalformedFetch
			}
		}
		return nil
	})
	if err == nil && !ok {
		err = fmt.Errorf("%w: offset %d is not in it", ErrMalformedFetch, offset)
	}
	return found, in, err
}
