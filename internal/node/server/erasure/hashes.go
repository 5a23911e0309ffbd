package erasure

import (
	"context"
	"errors"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/offsets"
	"github.com/logd-io/logd/internal/wire/record"
)

// HashSearch finds the records of keys in a mirror's copy, which knows only their hashes. Without an index it has to read
// the copy, which may take hours. So it works in steps, and looks for all its keys at once. One goroutine uses it at a time.
type HashSearch struct {
	reader
	partition Partition
	before    map[record.KeyHash]uint64
	left      []manifest.ErasedKey // the keys that it has yet to finish
	from      record.Offset        // where the lookup of the first of them goes on
	unread    offsets.Range        // for a scan
	isScan    bool
}

// NewHashSearch returns a search for at least one key. confirm is as Leader.Confirm.
func NewHashSearch(c *catalog.Catalog, confirm func(context.Context) error, t *catalog.Topic, keys []manifest.ErasedKey) *HashSearch {
	s := &HashSearch{
		reader: reader{catalog: c, confirmLeader: confirm}, partition: Partition{ID: t.ID, Row: t.Name, Shown: t.Name},
		before: make(map[record.KeyHash]uint64), left: keys, isScan: !t.HasKeys(),
	}
	for _, k := range keys {
		s.before[k.Hash] = max(s.before[k.Hash], uint64(k.Before))
		s.unread.Next = max(s.unread.Next, uint64(k.Before))
	}
	return s
}

// IsDone reports whether the steps have returned all records.
func (s *HashSearch) IsDone() bool { return len(s.left) == 0 }

// Step returns further records. After an error, the next step returns them again.
func (s *HashSearch) Step(ctx context.Context) (offsets.Set, error) {
	if s.isScan {
		return s.scanStep(ctx)
	}
	key := s.left[0]
	page, err := s.catalog.Keys.OffsetsOfKey(s.partition.ID, key.Hash, s.from, stepRecords)
	if errors.Is(err, catalog.ErrNotIndexed) || errors.Is(err, catalog.ErrKeyFile) {
		s.isScan = true
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	var found offsets.Set
	for _, offset := range slices.Concat(page.Offsets, page.Tombstones) { // an erasure takes only a tombstone's headers
		if offset < key.Before {
			found = offsets.Extend(found, uint64(offset))
		}
	}
	s.from = page.Next
	if !page.More || page.Next >= key.Before {
		s.left = s.left[1:]
		s.from = 0
	}
	return offsets.Join(found), nil
}

func (s *HashSearch) scanStep(ctx context.Context) (offsets.Set, error) {
	t := &topic{Partition: s.partition}
	var found offsets.Set
	take := func(r stored) {
		if key := record.KeyField(r.data); len(key) > 0 && r.offset < s.before[record.HashKey(key)] {
			found = offsets.Extend(found, r.offset)
		}
	}
	next, err := s.scanOnce(ctx, t, s.unread, false, take)
	if err == nil && next >= s.unread.Next {
		err = s.readPinned(ctx, t, offsets.Range{Next: s.unread.Next}, take)
	}
	if err != nil {
		return nil, err
	}
	if next >= s.unread.Next {
		s.left = nil
	}
	s.unread.First = next
	return offsets.Join(found), nil
}
