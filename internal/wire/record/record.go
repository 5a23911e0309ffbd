package record

import (
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
)

// MaxBytes is the size of the largest record of a native write, with key and headers. It leaves 4 KiB of a batch of 1 MiB
// for all else. Kafka's clients may write up to MaxLargeBytes.
const MaxBytes = 1<<20 - 4<<10

// Field numbers of log.v1.Record and log.v1.Header.
const (
	fieldValue     = 1
	fieldOffset    = 2
	fieldTerm      = 3
	fieldType      = 4
	fieldKey       = 5
	fieldHeaders   = 6
	fieldTimestamp = 7
	fieldTombstone = 2047 // far from the fields that clients may have added

	fieldHeaderKey   = 1
	fieldHeaderValue = 2
)

// The tags of the fields that most records consist of.
const (
	tagValue     = fieldValue<<3 | byte(protowire.BytesType)
	tagKey       = fieldKey<<3 | byte(protowire.BytesType)
	tagTimestamp = fieldTimestamp<<3 | byte(protowire.VarintType)
)

// FieldHeaders is the number of the field that holds a record's headers.
const FieldHeaders = fieldHeaders

// Check returns a *StructureError unless rec is a log.v1.Record that every protobuf decoder
// reads in the same way: known fields have their wire type, the keys of headers are UTF-8,
// and there are no groups. Unknown fields are allowed. A record in the log that some
// consumer cannot decode would stop that consumer permanently.
func Check(rec []byte) error {
	_, err := inspect(rec)
	return err
}

// recordInfo describes which fields inspect has found in a record.
type recordInfo struct {
	hasTimestamp bool // it has a timestamp other than zero
	hasReserved  bool // it has a field that only the log may set
}

// inspect checks rec as Check does, and also returns its recordInfo.
func inspect(rec []byte) (recordInfo, error) {
	var info recordInfo
	for len(rec) > 0 {
		switch rec[0] { // a shortcut, since every record that a client writes passes here
		case tagValue, tagKey:
			if _, end := ShortBytes(rec, 1); end > 0 {
				rec = rec[end:]
				continue
			}
		case tagTimestamp:
			if timestamp, n := protowire.ConsumeVarint(rec[1:]); n > 0 {
				info.hasTimestamp = timestamp != 0
				rec = rec[1+n:]
				continue
			}
		}
		f := firstField(rec)
		want := f.typ
		switch f.num {
		case fieldValue, fieldKey, fieldHeaders:
			want = protowire.BytesType
		case fieldOffset, fieldTerm, fieldType:
			want = protowire.VarintType
			info.hasReserved = true
		case fieldTombstone:
			info.hasReserved = info.hasReserved || f.typ == protowire.VarintType
		case fieldTimestamp:
			want = protowire.VarintType
		}
		if f.end < 0 || f.typ != want {
			return info, f.refusal(InRecord, want)
		}
		switch f.num {
		case fieldHeaders:
			header, _ := protowire.ConsumeBytes(rec[f.start:f.end])
			if err := checkHeader(header); err != nil {
				return info, err
			}
		case fieldTimestamp:
			timestamp, _ := protowire.ConsumeVarint(rec[f.start:f.end])
			info.hasTimestamp = timestamp != 0 // if a field occurs twice, decoders take the last value
		}
		rec = rec[f.end:]
	}
	return info, nil
}

func checkHeader(header []byte) error {
	for len(header) > 0 {
		f := firstField(header)
		want := f.typ
		if f.num == fieldHeaderKey || f.num == fieldHeaderValue {
			want = protowire.BytesType
		}
		if f.end < 0 || f.typ != want {
			return f.refusal(InHeader, want)
		}
		if f.num == fieldHeaderKey {
			if key, _ := protowire.ConsumeBytes(header[f.start:f.end]); !utf8.Valid(key) {
				return &StructureError{In: InHeader, Field: f.num, Type: f.typ, Want: want, Err: ErrNotUTF8}
			}
		}
		header = header[f.end:]
	}
	return nil
}
