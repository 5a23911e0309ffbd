package record

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
)

// Message is the kind of message that a StructureError is about.
type Message uint8

// The messages that a producer sends.
const (
	InRequest Message = iota
	InRecord
	InHeader
)

// ErrNotUTF8 refuses a header's key.
var ErrNotUTF8 = errors.New("header key is not UTF-8")

// StructureError names a field that some protobuf decoders refuse, or read differently
// from others.
type StructureError struct {
	In    Message
	Field protowire.Number // 0 if the field's tag is malformed
	// Type is the wire type that the field has, and Want the one that it must have.
	Type, Want protowire.Type
	Err        error // nil if only the wire type is wrong
}

func (e *StructureError) Error() string {
	switch {
	case e.Err != nil:
		return e.Err.Error()
	case e.In == InRequest:
		return fmt.Sprintf("field %d has wire type %d", e.Field, e.Type)
	case e.In == InHeader:
		return fmt.Sprintf("header field %d has wire type %d", e.Field, e.Type)
	}
	return fmt.Sprintf("field %d has wire type %d, not %d", e.Field, e.Type, e.Want)
}

func (e *StructureError) Unwrap() error { return e.Err }

// field describes the first field of an encoded message b. Its value is b[start:end], and the other fields are in
// b[end:]. The value of a bytes field begins with its length.
type field struct {
	num        protowire.Number // 0 if the tag is malformed
	typ        protowire.Type
	start, end int // end is negative if the field is refused
}

// ShortBytes returns the bounds of the bytes whose length is at a byte offset of b. Unlike protowire's functions it is
// inlined, so loops over records try it first. It returns zeros for what it leaves to protowire: a malformed length, one of
// more than two bytes, or one in the last byte.
func ShortBytes(b []byte, at int) (start, end int) {
	if at+1 >= len(b) {
		return 0, 0
	}
	size := int(b[at])
	if size >= 0x80 {
		at++
		size += int(b[at])<<7 - 0x80
	}
	if size >= 1<<14 || at+size >= len(b) {
		return 0, 0
	}
	return at + 1, at + 1 + size
}

// firstField finds the first field of the message b. It refuses groups, which some decoders
// limit and others do not.
func firstField(b []byte) field {
	if _, end := ShortBytes(b, 1); end > 0 && isShortBytesTag(b[0]) {
		return field{protowire.Number(b[0] >> 3), protowire.BytesType, 1, end}
	}
	num, typ, start := protowire.ConsumeTag(b)
	if start < 0 {
		return field{end: start}
	}
	n := -1
	switch {
	case num > protowire.MaxValidNumber:
	case typ == protowire.BytesType: // handle the common types directly: this is the hot path
		_, n = protowire.ConsumeBytes(b[start:])
	case typ == protowire.VarintType:
		_, n = protowire.ConsumeVarint(b[start:])
	case typ != protowire.StartGroupType && typ != protowire.EndGroupType:
		n = protowire.ConsumeFieldValue(num, typ, b[start:])
	}
	if n < 0 {
		return field{num, typ, start, n}
	}
	return field{num, typ, start, start + n}
}

// isShortBytesTag reports whether a byte is the whole tag of a bytes field.
func isShortBytesTag(tag byte) bool { return tag >= 1<<3 && tag&0x87 == byte(protowire.BytesType) }

// refusal returns the *StructureError for f, which is refused or does not have the wanted type.
func (f field) refusal(in Message, want protowire.Type) error {
	e := &StructureError{In: in, Field: f.num, Type: f.typ, Want: want}
	switch {
	case f.num > protowire.MaxValidNumber: // ConsumeTag accepts it, decoders do not
		e.Err = fmt.Errorf("field number %d", f.num)
	case f.typ == protowire.StartGroupType || f.typ == protowire.EndGroupType:
		e.Err = fmt.Errorf("field %d is a group", f.num)
	case f.end < 0:
		e.Err = protowire.ParseError(f.end)
	}
	return e
}

// A schema has the wire types of a request's fields, which are numbered from 1 without gaps.
type schema []protowire.Type

// each calls fn with the number and value of every field of the request b that is in the schema, until fn fails. fn
// gets the value of a bytes field as data, and the value of a varint as n. If b is malformed, the error is a
// *StructureError.
func (s schema) each(b []byte, fn func(num protowire.Number, data []byte, n uint64) error) error {
	for len(b) > 0 {
		f := firstField(b)
		want := f.typ
		known := f.num >= 1 && int(f.num) <= len(s)
		if known {
			want = s[f.num-1]
		}
		if f.end < 0 || f.typ != want {
			return f.refusal(InRequest, want)
		}
		var err error
		switch {
		case !known:
		case want == protowire.BytesType:
			data, _ := protowire.ConsumeBytes(b[f.start:f.end])
			err = fn(f.num, data, 0)
		default:
			n, _ := protowire.ConsumeVarint(b[f.start:f.end])
			err = fn(f.num, nil, n)
		}
		if err != nil {
			return err
		}
		b = b[f.end:]
	}
	return nil
}
