package replica

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/entry"
)

// A mirror copies a batch in one request, where each echo also takes its topic's name. These limits leave space for the parts.
const (
	maxEchoes    = record.MaxPartitions
	maxEchoBytes = 128 << 10
)

// addEchoes extends each deletion by a bare name to the other partitions that have its key, or refuses its group.
func (r *Replica) addEchoes(b *Batch) {
	for from, group := range record.Groups(b.Parts) {
		before := b.Echoes
		for i := range group {
			if err := r.addEchoesOf(b, from+i); err != nil {
				b.Echoes = before
				b.Refuse(from, len(group), err)
				break
			}
		}
	}
}

func (r *Replica) addEchoesOf(b *Batch, i int) error {
	p := &b.Parts[i]
	if !p.IsSpread() || p.Count > 1 { // a deletion is a part of its own
		return nil
	}
	rec, _, _ := record.Cut(p.Records)
	key := record.KeyField(rec)
	// Echoes come last in their batch, where they would delete the later write too.
	if !record.IsTombstone(rec) || writesKey(b.Parts[i+1:], p.Topic, key) {
		return nil
	}
	if !r.View().IsLeader { // it has yet to apply its log
		return &LookupError{Topic: p.Topic}
	}
	holders, err := r.topics.PartitionsWithKey(p.Topic, key)
	if errors.Is(err, catalog.ErrNoKeys) {
		return nil // the state machine refuses the deletion
	}
	if err != nil {
		return &LookupError{Topic: p.Topic, Cause: err}
	}
	own := record.PartitionOfKey(key, int(p.Spread.Partitions))
	for _, partition := range holders {
		if partition != own {
			b.Echoes = append(b.Echoes, entry.Echo{Part: uint8(i), Partition: uint32(partition), Records: p.Records})
		}
	}
	if size := entry.EchoesSize(b.Echoes); len(b.Echoes) > maxEchoes || size > maxEchoBytes {
		return &record.InvalidError{Field: "key", Why: fmt.Sprintf("other partitions need %d tombstones with %d bytes, and a batch may have %d with %d; "+
			"delete fewer keys at a time, or name each partition", len(b.Echoes), size, maxEchoes, maxEchoBytes)}
	}
	return nil
}

// writesKey reports whether a part has a record with the key, for any partition of a topic.
func writesKey(parts []record.Part, topic string, key []byte) bool {
	for i := range parts {
		if record.BaseTopic(parts[i].Topic) != topic {
			continue
		}
		for rest := parts[i].Records; len(rest) > 0; {
			var rec []byte
			rec, rest, _ = record.Cut(rest)
			if bytes.Equal(record.KeyField(rec), key) {
				return true
			}
		}
	}
	return false
}
