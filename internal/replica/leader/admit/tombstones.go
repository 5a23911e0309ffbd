package admit

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/logd-io/logd/internal/replica/leader/batcher"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// A key can have records in several partitions: the topic has grown, or a client has chosen the partition itself. A
// deletion in the whole topic goes to the key's usual partition, so readers of the others would keep an old value. The
// leader therefore copies the tombstone to each of them. An entry.Echo is such a copied tombstone.

// The limits on the copied tombstones of one batch. A mirror sends a batch in one request, in which each copy also has
// its topic's name. The limits leave space there for the batch's parts.
const (
	maxCopies    = record.MaxPartitions
	maxCopyBytes = 128 << 10
)

// copyTombstones extends each deletion in a whole topic to the other partitions that have its key, or refuses its group.
func (s *Submitter) copyTombstones(b *batcher.Batch) {
	if !slices.ContainsFunc(b.Parts, isSpreadDeletion) {
		return
	}
	for from, group := range record.Groups(b.Parts) {
		copies, err := s.copiesOf(b.Parts, from, from+len(group))
		if err == nil && checkCopies(append(b.Echoes, copies...)) != nil {
			// The copies exceed the limit only together with those of other groups, which may be from other clients. So a
			// retry can succeed.
			err = &batcher.LookupError{Topic: group[0].Topic}
		}
		if err != nil {
			b.Refuse(from, len(group), err)
			continue
		}
		b.Echoes = append(b.Echoes, copies...)
	}
}

// isSpreadDeletion reports whether a part deletes a key in a whole topic with several partitions. A client's deletion
// is always a part of its own.
func isSpreadDeletion(p record.Part) bool {
	return p.IsSpread() && p.Count == 1 && record.TombstoneEnd(p.Records) > 0
}

// copiesOf returns the copied tombstones for the group parts[from:to].
func (s *Submitter) copiesOf(parts []record.Part, from, to int) (copies []entry.Echo, _ error) {
	for i := from; i < to; i++ {
		p := &parts[i]
		key := p.FirstKey()
		// Copies come last in their batch, where they would also delete a later write of the key.
		if !isSpreadDeletion(*p) || writesKey(parts[i+1:], p.Topic, key) {
			continue
		}
		count := int(p.Spread.Partitions)
		holders, err := s.cfg.Catalog.Keys.PartitionsWithKey(p.Topic, key, record.PartitionOfKey(key, count))
		if errors.Is(err, catalog.ErrNoKeys) {
			// The state machine would accept the deletion without its copies, if the topic got keys in the meantime.
			return nil, &batcher.TopicError{Topic: p.Topic, Verdict: machine.NoKeys, Part: i}
		}
		if err != nil {
			return nil, &batcher.LookupError{Topic: p.Topic, Cause: err}
		}
		for _, partition := range holders {
			// The topic may have grown since Spread. The state machine judges the part only for the partitions that it had then.
			if partition < count {
				copies = append(copies, entry.Echo{Part: uint8(i), Partition: uint32(partition), Records: p.Records})
			}
		}
	}
	return copies, checkCopies(copies)
}

// checkCopies returns a *record.InvalidError if one batch cannot have so many copied tombstones.
func checkCopies(copies []entry.Echo) error {
	if size := entry.EchoesSize(copies); len(copies) > maxCopies || size > maxCopyBytes {
		return &record.InvalidError{Field: "key", Why: fmt.Sprintf("other partitions need %d tombstones with %d bytes, and a batch may have %d with %d; "+
			"delete fewer keys at a time, or name each partition", len(copies), size, maxCopies, maxCopyBytes)}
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
