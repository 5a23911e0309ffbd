package record

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

// KeyMode says what a topic does with the keys of its records.
type KeyMode uint8

// The modes. Their numbers are those of log.v1.KeyMode.
const (
	NoKeys      KeyMode = iota // the topic has no index
	KeysHistory                // it keeps every record of a key
	KeysNewest                 // compaction leaves only the newest
)

var keyModeNames = [...]string{"none", "history", "newest"}

func (m KeyMode) String() string {
	if m > KeysNewest {
		return strconv.Itoa(int(m))
	}
	return keyModeNames[m]
}

// ParseKeyMode is the inverse of String. The error is an *InvalidError.
func ParseKeyMode(text string) (KeyMode, error) {
	if i := slices.Index(keyModeNames[:], strings.ToLower(strings.TrimSpace(text))); i >= 0 {
		return KeyMode(i), nil
	}
	return 0, &InvalidError{"keys", fmt.Sprintf(`must be "history" (keep every record of a key) or "newest" (keep only the newest), not %.40q`, text)}
}

// KeyHash stands for a record's key in an index: the first half of its SHA-256.
type KeyHash [2]uint64

// HashKey returns the hash of a record's key.
func HashKey(key []byte) KeyHash {
	sum := sha256.Sum256(key)
	return KeyHash{binary.BigEndian.Uint64(sum[:]), binary.BigEndian.Uint64(sum[8:])}
}

// A tombstone begins with the field "type" twice: first 1, then 0. Every version removes that field from a client's record, so
// no stored record is mistaken for a tombstone. Clients see the field "tombstone" instead.
const tombstonePrefix = "\x20\x01\x20\x00"

// Tombstone returns the stored record that deletes a key.
func Tombstone(key []byte, now int64) []byte {
	rec := appendKeyField([]byte(tombstonePrefix), key)
	rec = protowire.AppendVarint(protowire.AppendTag(rec, fieldTimestamp, protowire.VarintType), uint64(now))
	return append(protowire.AppendTag(rec, fieldTombstone, protowire.VarintType), 1)
}

// AppendTombstone appends the tombstone with the key, timestamp and headers of a stored record.
func AppendTombstone(dst, rec []byte) []byte {
	dst = appendKeyField(append(dst, tombstonePrefix...), KeyField(rec))
	for f, raw := range fields(rec) {
		if f.num == fieldHeaders || f.num == fieldTimestamp {
			dst = append(dst, raw...)
		}
	}
	return appendNumber(dst, fieldTombstone, 1)
}

// WithoutAnyHeader returns a copy of rec that has no headers.
func WithoutAnyHeader(rec []byte) []byte {
	out := make([]byte, 0, len(rec))
	for f, raw := range fields(rec) {
		if f.num != fieldHeaders {
			out = append(out, raw...)
		}
	}
	return out
}

// IsTombstone reports whether a stored record deletes its key.
func IsTombstone(rec []byte) bool { return bytes.HasPrefix(rec, []byte(tombstonePrefix)) }

// TombstoneEnd returns the number of a batch's records up to and including its last tombstone, or 0.
func TombstoneEnd(records []byte) (end uint32) {
	for n := uint32(1); len(records) > 0; n++ {
		var rec []byte
		rec, records, _ = Cut(records)
		if IsTombstone(rec) {
			end = n
		}
	}
	return end
}

func appendKeyField(rec, key []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(rec, fieldKey, protowire.BytesType), key)
}

// KeyedPlaceholder returns what takes the place of an erased record in a topic with keys. It keeps the key, or an older
// record would become the newest.
func KeyedPlaceholder(rec []byte) []byte {
	switch key := KeyField(rec); {
	case IsTombstone(rec):
		// A placeholder instead of the tombstone would make a deleted key exist again. The headers that a Kafka client
		// has given to it are data like any other.
		return WithoutAnyHeader(rec)
	case len(key) > 0:
		return appendKeyField(slices.Clip(Placeholder), key)
	}
	return Placeholder
}

// IsPlaceholder reports whether a stored record stands for an erased one. A client's record never does: it has a timestamp.
func IsPlaceholder(rec []byte) bool {
	return bytes.HasPrefix(rec, Placeholder) && bytes.Equal(rec, KeyedPlaceholder(rec))
}

// Expectation is the kind of a KeyCondition.
type Expectation uint8

// What a write may expect of its key.
const (
	ExpectAbsent  Expectation = iota + 1 // the key has no record, or is deleted
	ExpectPresent                        // the opposite
	ExpectOffset                         // its newest record has KeyCondition.Offset
)

// KeyCondition is what must hold for the key of a part's first record, before any record of its group is appended.
type KeyCondition struct {
	Expect  Expectation
	Offset  Offset
	TopicID uint64    // if not 0, the topic must have this id
	Found   KeyLookup // the leader sets it; zero: its lookup has failed

	// IsWhole says that the condition is about the key's newest record in all partitions of the topic. A client sets it
	// together with PartitionID. From format 5 on, the leader also sets it for "absent" and "present" on a bare name.
	IsWhole bool
	// PartitionID adds to ExpectOffset the partition in which the offset counts. It needs IsWhole.
	PartitionID uint64

	// NotErased adds to ExpectOffset that the record is no placeholder. The leader checks it, and no entry has it.
	NotErased bool
}

// KeyLookup is a key's newest record, as of a moment. For a whole topic, TopicID is the id of partition 0, and Next is the sum
// of the next offsets of all partitions. So the lookup in a topic with one partition still holds after a growth.
type KeyLookup struct {
	TopicID  uint64
	Next     Offset // of the topic at that moment
	Exists   bool   // otherwise the following fields are 0
	Offset   Offset
	Position Position

	PartitionID uint64 // of the record, after a lookup in several partitions
	// NullsSince is the index of the last entry that has turned null values of the record's partition into tombstones. A later
	// one may have deleted the key without a new record.
	NullsSince uint64
}

// HolderID returns the id of the partition that has the record.
func (l KeyLookup) HolderID() uint64 { return cmp.Or(l.PartitionID, l.TopicID) }

// Holds reports whether the condition is met by a key's current state.
func (c *KeyCondition) Holds(now KeyLookup) bool {
	fitsOffset := c.Expect != ExpectOffset || now.Offset == c.Offset
	// Offsets begin again in a new topic of the same name, so an offset alone could match another record.
	fitsTopic := c.TopicID == 0 || now.TopicID == c.TopicID
	fitsPartition := c.PartitionID == 0 || now.HolderID() == c.PartitionID
	return now.Exists == (c.Expect != ExpectAbsent) && fitsOffset && fitsTopic && fitsPartition
}

// FirstKey returns the key of the part's first record.
func (p *Part) FirstKey() []byte {
	rec, _, _ := Cut(p.Records)
	return KeyField(rec)
}

// HasOneKey reports whether all records of the part have the same key. A condition on a whole topic needs that, as every call of
// a client provides. Otherwise the part would be divided among partitions, and the lookup of its first key would decide for others.
func (p *Part) HasOneKey() bool {
	key := p.FirstKey()
	for rest := p.Records; len(rest) > 0; {
		var rec []byte
		rec, rest, _ = Cut(rest)
		if !bytes.Equal(KeyField(rec), key) {
			return false
		}
	}
	return true
}

// NeedsKeys reports whether only a topic with keys takes the part: it has a condition on its key, or any tombstone.
func (p *Part) NeedsKeys() bool { return p.If != nil || TombstoneEnd(p.Records) > 0 }
