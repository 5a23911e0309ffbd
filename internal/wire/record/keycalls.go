package record

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// Field numbers of the messages of log.v1.Keys. A DeleteKeyRequest has those of KeyRecords, which begins like TopicRecords.
const (
	keyRecordsKey       = 3
	keyRecordsCondition = 4
	keyRecordsDelete    = 5
	keyRecordsTimestamp = 6

	conditionOffset      = 1
	conditionExists      = 2
	conditionTopicID     = 3
	conditionNotErased   = 4
	conditionPartitionID = 5
	// An offset in the whole topic has a field of its own. An older version would skip conditionPartitionID, and check only a part
	// of the condition. This way it finds neither an offset nor "exists", and refuses the request.
	conditionPartitionOffset = 6

	keyResponseRecords = 1
)

var (
	keyRecordsSchema = schema{protowire.BytesType, protowire.BytesType, protowire.BytesType, protowire.BytesType, protowire.VarintType, protowire.VarintType}
	conditionSchema  = schema{protowire.VarintType, protowire.VarintType, protowire.VarintType, protowire.VarintType, protowire.VarintType, protowire.VarintType}
)

// KeyRequest is a log.v1.GetKeyRequest or ReadKeyRequest.
type KeyRequest interface {
	GetTopic() string
	GetTopicId() uint64
	GetKey() []byte
	GetLinearizable() bool
	GetWithTimes() bool
}

// CheckKey returns an *InvalidError for a key that names no records.
func CheckKey(key []byte) error {
	if len(key) == 0 {
		return &InvalidError{"key", "it is empty; a read, a condition or a deletion needs a key of at least one byte"}
	}
	return nil
}

// AsksForKeys is NeedsKeys for a part that is not stored yet, whose records may only look like tombstones.
func (p *Part) AsksForKeys() bool { return p.If != nil || p.Delete }

// ParseAppendKeys is ParseProduceBatch for a log.v1.AppendKeysRequest. It puts each part's key into its records.
func ParseAppendKeys(req []byte, limit int) ([]Part, error) {
	return parseGroup(req, limit, Overhead, func(b *batchParser, msg []byte) (Part, error) { return b.keyPart(msg, false) })
}

// ParseDeleteKey is ParseProduceBatch for a log.v1.DeleteKeyRequest.
func ParseDeleteKey(req []byte, limit int) ([]Part, error) {
	b := batchParser{limit: limit, overhead: Overhead}
	p, err := b.keyPart(req, true)
	return []Part{p}, err
}

// keyPart decodes a log.v1.KeyRecords. It takes two passes, since the key follows the records.
func (b *batchParser) keyPart(msg []byte, isDeletion bool) (p Part, err error) {
	var key, tombstone []byte
	err = keyRecordsSchema.each(msg, func(num protowire.Number, data []byte, n uint64) error {
		switch num {
		case recordsTopic:
			return setTopic(&p.Topic, data)
		case keyRecordsKey:
			key = data
		case keyRecordsCondition:
			return p.mergeCondition(data)
		case keyRecordsDelete:
			p.Delete = n != 0
		case keyRecordsTimestamp:
			tombstone = appendNumber(nil, fieldTimestamp, n)
		}
		return nil
	})
	p.Delete = p.Delete || isDeletion
	if err == nil && p.AsksForKeys() {
		err = CheckKey(key)
	}
	if err != nil {
		return p, err
	}
	p.IsByKey = len(key) > 0 && !p.AsksForKeys() // the state machine refuses the others
	begin := len(b.records)
	if p.Delete {
		if err := b.addWithKey(tombstone, key); err != nil {
			return p, &InvalidError{"key", err.Error()}
		}
		p.Count++
	}
	err = keyRecordsSchema.each(msg, func(num protowire.Number, data []byte, _ uint64) error {
		if num == recordsRecords {
			if err := b.addWithKey(data, key); err != nil {
				return restate(err, fmt.Sprintf("records[%d]", p.Count), err.Error())
			}
			p.Count++
		}
		return nil
	})
	if err != nil {
		return p, err
	}
	p.Records = slices.Clip(b.records[begin:])
	return p, p.checkComplete()
}

// addWithKey is add for a record that gets its part's key, unless that is empty.
func (b *batchParser) addWithKey(rec, key []byte) error {
	if err := Check(rec); err != nil { // or the key could complete a truncated field
		return err
	}
	switch own := KeyField(rec); {
	case claimsTombstone(rec):
		return errors.New("only the log sets tombstone; to delete the key, set the part's delete")
	case len(key) == 0, bytes.Equal(own, key):
	case len(own) > 0:
		return errors.New("its key differs from the part's; leave it empty, or use one part for each key")
	default:
		// rec is a slice of the request. Without the clip, the key would overwrite the fields that follow.
		rec = appendKeyField(slices.Clip(rec), key)
	}
	return b.add(rec)
}

// claimsTombstone reports whether a client has set the field, and so expects a deletion and not an empty value.
func claimsTombstone(rec []byte) (isSet bool) {
	for f, raw := range fields(rec) {
		if f.num == fieldTombstone && f.typ == protowire.VarintType {
			n, _ := protowire.ConsumeVarint(raw[f.start:])
			isSet = n != 0
		}
	}
	return isSet
}

// mergeCondition decodes a log.v1.KeyCondition into p.If.
func (p *Part) mergeCondition(msg []byte) error {
	if p.If == nil {
		p.If = new(KeyCondition)
	}
	return conditionSchema.each(msg, func(num protowire.Number, _ []byte, n uint64) error {
		switch c := p.If; {
		case num == conditionTopicID:
			c.TopicID = n
		case num == conditionNotErased:
			c.NotErased = n != 0
		case num == conditionPartitionID:
			c.PartitionID = n
		case num == conditionOffset, num == conditionPartitionOffset:
			c.Expect = ExpectOffset
			c.Offset = Offset(n)
			c.IsWhole = num == conditionPartitionOffset
		default:
			c.Expect = ExpectPresent
			if n == 0 {
				c.Expect = ExpectAbsent
			}
			c.Offset = 0
			c.IsWhole = false
		}
		return nil
	})
}

// appendCondition appends a log.v1.KeyCondition with its length.
func appendCondition(b []byte, c *KeyCondition) []byte {
	msg := appendNumber(make([]byte, 0, 24), conditionTopicID, c.TopicID)
	if c.NotErased {
		msg = appendNumber(msg, conditionNotErased, 1)
	}
	if c.PartitionID != 0 {
		msg = appendNumber(msg, conditionPartitionID, c.PartitionID)
		return protowire.AppendBytes(b, appendNumber(msg, conditionPartitionOffset, uint64(c.Offset)))
	}
	if c.Expect == ExpectOffset {
		return protowire.AppendBytes(b, appendNumber(msg, conditionOffset, uint64(c.Offset)))
	}
	return protowire.AppendBytes(b, appendNumber(msg, conditionExists, protowire.EncodeBool(c.Expect == ExpectPresent)))
}

func appendNumber(b []byte, num protowire.Number, n uint64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, num, protowire.VarintType), n)
}
