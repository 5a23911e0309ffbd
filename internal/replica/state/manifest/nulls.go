package manifest

import (
	"bytes"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/wire/record"
)

// Nulls says which records with a key and a null value are tombstones, although files may store them as values. It is zero
// before format 5.
//
// For example, a topic has a null value at offset 7 when entry 50 makes it keep only the newest record of each key. End then
// becomes 8, and Since 50. If the topic later gets a history, that record remains a tombstone, but a null value at offset 9
// is none.
type Nulls struct {
	End record.Offset // the null values below it are tombstones, except those in Kept. It never falls
	// Kept has the null values that formats 3 and 4 stored as values, and that nobody has asked to delete. They stay values for
	// good. It never grows over a tombstone.
	Kept Range

	// Since is the index of the newest entry that has turned existing records into tombstones: those from the offset From on.
	Since uint64
	From  record.Offset
}

// Fields is the stored form of Nulls.
func (n *Nulls) Fields(c *row.Codec) {
	row.Int(c, 1, &n.End)
	row.Int(c, 2, &n.Since)
	row.Int(c, 3, &n.From)
	row.Message(c, 4, &n.Kept, (*Range).Fields)
}

// Outdates reports whether a key file that was planned at that index may list a tombstone at the offset as a value.
func (n *Nulls) Outdates(planned uint64, offset record.Offset) bool {
	return planned < n.Since && offset < n.End
}

// nullValueTag is in each stored record with a null value. A search for it is much faster than parsing the records.
var nullValueTag = protowire.AppendTag(nil, record.FieldNullValue, protowire.VarintType)

// HasNullValue reports whether a stored batch has a record with a key and a null value that is no tombstone.
func HasNullValue(records []byte) bool {
	if !bytes.Contains(records, nullValueTag) {
		return false
	}
	for len(records) > 0 {
		_, rest, _ := record.Cut(records)
		// The search is repeated for each record, so that the result does not depend on how a pack has split the batch.
		one := records[:len(records)-len(rest)]
		if bytes.Contains(one, nullValueTag) && record.NullsIn(one).HasDeletion {
			return true
		}
		records = rest
	}
	return false
}

// covers reports whether a null value at the offset is a tombstone.
func (n *Nulls) covers(offset record.Offset) bool {
	isKept := n.Kept.From <= offset && offset < n.Kept.To
	return offset < n.End && !isKept
}

// CanKeep reports whether Kept can reach end without covering a tombstone, or has no need to.
func (n *Nulls) CanKeep(end record.Offset) bool {
	return n.Kept == Range{} || n.End <= n.Kept.To || end <= n.End
}

// show replaces b.Records by a copy with tombstones, if it has null values that have become some.
func (n *Nulls) show(topic uint64, erased Erasures, b *record.Batch) {
	if b.First >= n.End || !HasNullValue(b.Records) {
		return
	}
	out := make([]byte, 0, len(b.Records))
	var tombstone []byte
	for at, records := b.First, b.Records; len(records) > 0; at++ {
		rec, rest, _ := record.Cut(records)
		one := records[:len(records)-len(rest)]
		if n.covers(at) && HasNullValue(one) && !n.wasErasedBefore(erased.In(topic, at, at+1), at) {
			tombstone = record.AppendTombstone(tombstone[:0], rec)
			rec = tombstone
		}
		out = record.AppendToBatch(out, rec)
		records = rest
	}
	b.Records = out
}

// wasErasedBefore reports whether a null value was erased before it could become a tombstone. It is then a placeholder, and
// must stay one: a purge may already be writing it so. by has the erasure of that offset, if any. The tools for a stopped
// node do not know an erasure's index, and keep the key deleted.
func (n *Nulls) wasErasedBefore(by Erasures, offset record.Offset) bool {
	return len(by) > 0 && offset >= n.From && by[0].Index != 0 && by[0].Index < n.Since
}
