package record

import "google.golang.org/protobuf/encoding/protowire"

// Nulls is what a topic that keeps the newest record of each key must know of the records of a Kafka client.
type Nulls struct {
	HasNullKey  bool
	HasDeletion bool // a record has a null value and a key that is not empty, but is no tombstone yet
}

// NullsIn describes the stored records of a batch.
func NullsIn(records []byte) (all Nulls) {
	for len(records) > 0 {
		var rec []byte
		rec, records, _ = Cut(records)
		n := nullsOf(rec)
		all.HasNullKey = all.HasNullKey || n.HasNullKey
		all.HasDeletion = all.HasDeletion || n.HasDeletion
	}
	return all
}

func nullsOf(rec []byte) Nulls {
	var hasKey, hasValue, isKeyEmpty, isValueNull bool
	for f, raw := range fields(rec) {
		n, _ := protowire.ConsumeVarint(raw[f.start:]) // a length or a flag
		switch {
		case f.num == fieldKey:
			hasKey = n > 0
		case f.num == fieldValue:
			hasValue = n > 0
		case f.typ != protowire.VarintType:
		case f.num == FieldEmptyKey:
			isKeyEmpty = n > 0
		case f.num == FieldNullValue:
			isValueNull = n > 0
		}
	}
	return Nulls{HasNullKey: !hasKey && !isKeyEmpty, HasDeletion: hasKey && !hasValue && isValueNull}
}

// MakeTombstones turns each stored record of p that has a key and a null value into a tombstone, with the same timestamp
// and headers.
func (p *Part) MakeTombstones() {
	if !NullsIn(p.Records).HasDeletion {
		return
	}
	out := make([]byte, 0, len(p.Records)+int(p.Count)*(len(tombstonePrefix)+1))
	var tombstone []byte
	for rest := p.Records; len(rest) > 0; {
		var rec []byte
		rec, rest, _ = Cut(rest)
		if nullsOf(rec).HasDeletion {
			tombstone = AppendTombstone(tombstone[:0], rec)
			rec = tombstone
		}
		out = AppendToBatch(out, rec)
	}
	p.Records = out
}
