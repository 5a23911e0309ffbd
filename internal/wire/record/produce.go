package record

import "google.golang.org/protobuf/encoding/protowire"

// FieldRecord is the number of the field that holds a log.v1.ProduceRequest's record.
const FieldRecord = 1

// OfRequest returns the record of a log.v1.ProduceRequest, unchecked, or a *StructureError. The record is a slice of
// req, which OfRequest never modifies. It copies only a record whose field occurs several times, since protobuf merges
// such messages by concatenating them. A request without a record yields an empty one.
func OfRequest(req []byte) ([]byte, error) {
	var rec []byte
	parts := 0
	for len(req) > 0 {
		f := firstField(req)
		want := f.typ
		if f.num == FieldRecord {
			want = protowire.BytesType
		}
		if f.end < 0 || f.typ != want {
			return nil, f.refusal(InRequest, want)
		}
		if f.num == FieldRecord {
			part, _ := protowire.ConsumeBytes(req[f.start:f.end])
			parts++
			switch parts {
			case 1:
				rec = part
			case 2: // without spare capacity, so that append copies and req stays as it is
				rec = append(rec[:len(rec):len(rec)], part...)
			default: // with spare capacity, so that a thousand pieces are not copied a thousand times
				rec = append(rec, part...)
			}
		}
		req = req[f.end:]
	}
	return rec, nil
}
