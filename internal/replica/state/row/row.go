// Package row encodes the rows of replicated tables, and the entries of format 3, as protobuf messages. One function
// lists a type's fields, and serves both directions:
//
//	func (p *point) fields(c *row.Codec) {
//		row.Int(c, 1, &p.x)
//		c.String(2, &p.label)
//	}
//
// Nodes of different versions compare hashes of these bytes, so a value must have exactly one encoding. The protobuf
// library does not promise that. Here fields appear in the order of their listing, and zero values are left out. So a new
// field changes no existing row.
package row

import (
	"encoding/binary"
	"errors"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// ErrMalformed reports bytes that Append did not write. That includes unknown fields: a node that ignored one would diverge.
var ErrMalformed = errors.New("malformed row")

// Codec writes or reads the fields of one message. While it writes, it changes no value.
type Codec struct {
	b           []byte // the output, or the unread input
	isReading   bool
	isMalformed bool
}

// Append appends the encoding of v.
func Append[T any](dst []byte, v *T, fields func(*T, *Codec)) []byte {
	c := Writer(dst)
	fields(v, &c)
	return c.Bytes()
}

// Read fills in v, which must be zero. v keeps no reference to b.
func Read[T any](b []byte, v *T, fields func(*T, *Codec)) error {
	c := Reader(b)
	fields(v, &c)
	return c.Close()
}

// Writer returns the codec of Append. A direct call of the fields' function saves the allocations.
func Writer(dst []byte) Codec { return Codec{b: dst} }

// Bytes returns a writer's output.
func (c *Codec) Bytes() []byte { return c.b }

// Reader is like Writer, for Read.
func Reader(b []byte) Codec { return Codec{b: b, isReading: true} }

// Close returns ErrMalformed unless a reader's fields have taken all input.
func (c *Codec) Close() error {
	if c.isMalformed || len(c.b) > 0 {
		return ErrMalformed
	}
	return nil
}

// Int is a field with an integer.
func Int[T ~uint8 | ~uint16 | ~uint32 | ~uint64 | ~int64](c *Codec, number protowire.Number, v *T) {
	if !c.isReading {
		if *v != 0 {
			c.b = protowire.AppendVarint(protowire.AppendTag(c.b, number, protowire.VarintType), uint64(*v))
		}
	} else if c.takeTag(number, protowire.VarintType) {
		u := c.takeVarint()
		*v = T(u)
		// A writer omits zeros, and a number that overflows T would be read as another value.
		c.require(u != 0 && uint64(*v) == u)
	}
}

// Bool is a field with a flag.
func (c *Codec) Bool(number protowire.Number, v *bool) {
	var u uint8
	if *v {
		u = 1
	}
	Int(c, number, &u)
	if c.isReading {
		*v = u == 1
		c.require(u <= 1)
	}
}

// String is a field with any bytes.
func (c *Codec) String(number protowire.Number, v *string) {
	if !c.isReading {
		if *v != "" {
			c.b = protowire.AppendString(protowire.AppendTag(c.b, number, protowire.BytesType), *v)
		}
	} else if c.takeTag(number, protowire.BytesType) {
		*v = string(c.takeBytes())
		c.require(*v != "")
	}
}

// Message is a field with a nested message.
func Message[T comparable](c *Codec, number protowire.Number, v *T, fields func(*T, *Codec)) {
	var zero T
	if !c.isReading {
		if *v != zero {
			appendMessage(c, number, v, fields)
		}
	} else if c.takeTag(number, protowire.BytesType) {
		c.require(Read(c.takeBytes(), v, fields) == nil)
		c.require(*v != zero)
	}
}

// Optional is a field with a nested message that may be absent.
func Optional[T any](c *Codec, number protowire.Number, v **T, fields func(*T, *Codec)) {
	if !c.isReading {
		if *v != nil {
			appendMessage(c, number, *v, fields)
		}
	} else if c.takeTag(number, protowire.BytesType) {
		*v = new(T)
		c.require(Read(c.takeBytes(), *v, fields) == nil)
	}
}

// List is a repeated field with at most limit messages.
func List[S ~[]T, T any](c *Codec, number protowire.Number, list *S, limit int, fields func(*T, *Codec)) {
	if !c.isReading {
		for i := range *list {
			appendMessage(c, number, &(*list)[i], fields)
		}
		return
	}
	// An empty message takes two bytes, so without the limit a small input could fill the memory.
	for len(*list) < limit && c.takeTag(number, protowire.BytesType) {
		var v T
		c.require(Read(c.takeBytes(), &v, fields) == nil)
		*list = append(*list, v)
	}
}

func appendMessage[T any](c *Codec, number protowire.Number, v *T, fields func(*T, *Codec)) {
	c.b = protowire.AppendTag(c.b, number, protowire.BytesType)
	begin := len(c.b)
	fields(v, c)
	var length [binary.MaxVarintLen64]byte
	c.b = slices.Insert(c.b, begin, protowire.AppendVarint(length[:0], uint64(len(c.b)-begin))...)
}

// require stops the reading unless ok is true.
func (c *Codec) require(ok bool) bool {
	if !ok {
		c.b, c.isMalformed = nil, true
	}
	return ok
}

// takeTag consumes the next tag if it is the given one.
func (c *Codec) takeTag(number protowire.Number, typ protowire.Type) bool {
	if tag, _ := protowire.ConsumeVarint(c.b); tag != protowire.EncodeTag(number, typ) {
		return false
	}
	return c.takeVarint() != 0
}

func (c *Codec) takeVarint() uint64 {
	u, n := protowire.ConsumeVarint(c.b)
	// A padded number would give a row two encodings, and so two hashes.
	if !c.require(n == protowire.SizeVarint(u)) {
		return 0
	}
	c.b = c.b[n:]
	return u
}

func (c *Codec) takeBytes() (b []byte) {
	n := c.takeVarint()
	if c.require(n <= uint64(len(c.b))) {
		b, c.b = c.b[:n], c.b[n:]
	}
	return b
}
