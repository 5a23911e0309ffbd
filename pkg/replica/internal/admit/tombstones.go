package admit

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/batcher"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/entry"
)

// A mirror copies a batch in one request, where each echo also takes its topic's name. These limits leave space for the parts.
const (
	maxEchoes    = record.MaxPartitions
	maxEchoBytes = 128 << 10
)

// copyTombstones extends each deletion by a bare name to the other partitions that have its key, or refuses its group.
func (s *Submitter) copyTombstones(b *batcher.Batch) error {
	if !slices.ContainsFunc(b.Parts, isSpreadDeletion) {
		return nil
	}
	if !s.cfg.HasAppliedLog() {
		return batcher.ErrDraining // it has yet to apply its log, which may have the key in further partitions
	}
	for from, group := range record.Groups(b.Parts) {
		echoes, err := s.echoesOf(b.Parts, from, from+len(group))
		if err == nil && checkEchoes(append(b.Echoes, echoes...)) != nil {
			// The other groups may be from other clients, so a retry can succeed.
			err = &batcher.LookupError{Topic: group[0].Topic}
		}
		if err != nil {
			b.Refuse(from, len(group), err)
			continue
		}
		b.Echoes = append(b.Echoes, echoes...)
	}
	return nil
}

// isSpreadDeletion relies on a client's deletion being a part of its own.
func isSpreadDeletion(p record.Part) bool {
	return p.IsSpread() && p.Count == 1 && record.TombstoneEnd(p.Records) > 0
}

// echoesOf returns the echoes of the group parts[from:to].
func (s *Submitter) echoesOf(parts []record.Part, from, to int) (echoes []entry.Echo, _ error) {
	for i := from; i < to; i++ {
		p := &parts[i]
		key := p.FirstKey()
		// Echoes come last in their batch, where they would delete the later write too.
		if !isSpreadDeletion(*p) || writesKey(parts[i+1:], p.Topic, key) {
			continue
		}
		count := int(p.Spread.Partitions)
		holders, err := s.cfg.Catalog.PartitionsWithKey(p.Topic, key, record.PartitionOfKey(key, count))
		if errors.Is(err, catalog.ErrNoKeys) {
			continue // the state machine refuses the deletion
		}
		if err != nil {
			return nil, &batcher.LookupError{Topic: p.Topic, Cause: err}
		}
		for _, partition := range holders {
			if partition < count { // the part's verdict covers no later partition
				echoes = append(echoes, entry.Echo{Part: uint8(i), Partition: uint32(partition), Records: p.Records})
			}
		}
	}
	return echoes, checkEchoes(echoes)
}

func checkEchoes(echoes []entry.Echo) error {
	if size := entry.EchoesSize(echoes); len(echoes) > maxEchoes || size > maxEchoBytes {
		return &record.InvalidError{Field: "key", Why: fmt.Sprintf("other partitions need %d tombstones with %d bytes, and a batch may have %d with %d; "+
			"delete fewer keys at a time, or name each partition", len(echoes), size, maxEchoes, maxEchoBytes)}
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
