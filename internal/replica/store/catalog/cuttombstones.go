package catalog

import (
	"context"
	"slices"

	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file finds the tombstones that the leader should append again before a cut. Each hides a value in another partition.

// Tombstones has sorted offsets, by the ids of their partitions.
type Tombstones map[uint64][]record.Offset

// LostTombstones returns those that some cuts would delete while their values stay (K5). id is that of partition 0. The result
// lacks those that a check cannot look up, and may have values whose own tombstones are lost.
func (ks *Keys) LostTombstones(ctx context.Context, id uint64, floors map[uint64]record.Position) (Tombstones, error) {
	return ks.findTombstones(id, floors, func(s *cutSearch) error { return s.lookUp(ctx) })
}

// OutlastingTombstones returns those that stay while some cuts delete their values, if they lie below their clean offsets.
//
// A reader that has got such a value still needs the tombstone. But its clean offset says that it does not, so the tombstone
// could expire unnoticed (K2). One at the partition's end lies above every clean offset.
func (ks *Keys) OutlastingTombstones(ctx context.Context, id uint64, floors map[uint64]record.Position) (Tombstones, error) {
	return ks.findTombstones(id, floors, func(s *cutSearch) error {
		var shared []keySpan
		for _, span := range s.lost {
			if span.from < s.overlapEnd {
				shared = append(shared, keySpan{span.topicKeys, span.from, min(span.to, s.overlapEnd)})
			}
		}
		hasCleanTombstones := func(p *topicKeys) bool { return min(p.Keys.TombstoneEnd, p.Keys.Clean) > p.lowestOrZero() }
		if shared == nil || !slices.ContainsFunc(s.partitions, hasCleanTombstones) {
			return nil
		}
		_, err := s.judgeAll(ctx, shared, false, s.judgeOutlasting)
		return err
	})
}

func (ks *Keys) findTombstones(id uint64, floors map[uint64]record.Position, search func(*cutSearch) error) (Tombstones, error) {
	k, err := ks.wholeKeysOf(id)
	if err != nil {
		return nil, err
	}
	k.keyBuffers = new(keyBuffers)
	s := newCutSearch(&k, floors)
	if s.lost == nil {
		return nil, nil
	}
	err = search(s)
	for _, offsets := range s.needed {
		slices.Sort(offsets)
	}
	return s.needed, err
}

func (s *cutSearch) judgeOutlasting(hash record.KeyHash) error {
	var newest pack.KeyRow
	var isClean, losesValue bool
	for _, p := range s.partitions {
		r, ok, err := p.last(hash, p.runs(), false)
		if err != nil {
			return err
		}
		if !ok {
			continue
		}
		if r.Position >= newest.Position {
			newest = r
			// The tombstone of an erasure has a key that must leave the disks.
			isClean = p.Keys.ErasedEnd <= r.Offset && r.Offset < p.Keys.Clean
		}
		losesValue = losesValue || !r.IsTombstone && r.Position < s.floors[p.ID]
	}
	if losesValue && newest.IsTombstone && isClean && newest.Position >= s.floors[newest.Topic] {
		s.needed[newest.Topic] = append(s.needed[newest.Topic], newest.Offset)
	}
	return nil
}
