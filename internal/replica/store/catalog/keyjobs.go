package catalog

import "github.com/logd-io/logd/internal/wire/record"

// KeyOffsets is a page of the offsets of a key's records.
type KeyOffsets struct {
	Offsets    []record.Offset // of those that may be jobs; ascending
	Tombstones []record.Offset
	More       bool
	Next       record.Offset // with More, where the next page begins
}

// OffsetsOfKey looks at up to n rows of a key from an offset on, as queues see the topic: with pinned records, with those that
// a tombstone has deleted, and with open ones. It reads no record, so an offset may be unpinned by now. Its errors are those of ReadKey.
func (ks *Keys) OffsetsOfKey(id uint64, hash record.KeyHash, from record.Offset, n int) (page KeyOffsets, _ error) {
	err := ks.withKeys(id, func(readable *topicKeys) error {
		k := *readable // withKeys compares the floor of the original
		k.Topic = k.WithOpen()
		if from < k.Pins.To {
			if err := k.checkPinsIndexed(); err != nil {
				return err
			}
			k.Topic = k.WithPins()
		}
		rows, err := k.find(hash, &KeyQuery{WithDeleted: true, From: from, MaxRecords: n}, new(record.Offset))
		page = KeyOffsets{More: len(rows) > n}
		for _, r := range rows[:min(len(rows), n)] {
			page.Next = r.Offset + 1
			if r.IsTombstone {
				page.Tombstones = append(page.Tombstones, r.Offset)
			} else {
				page.Offsets = append(page.Offsets, r.Offset)
			}
		}
		return err
	})
	return page, err
}

// checkPinsIndexed returns an error if a search could miss a pinned record.
func (k *topicKeys) checkPinsIndexed() error {
	for range k.view.Unindexed(&k.Topic) {
		return ErrNotIndexed
	}
	return nil
}
