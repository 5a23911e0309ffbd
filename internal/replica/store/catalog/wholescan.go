package catalog

import (
	"cmp"
	"errors"
	"time"

	"github.com/logd-io/logd/internal/wire/record"
)

// scansPositions marks a ScanBefore that is a position. One without it is an offset from before the topic grew.
const scansPositions = 1 << 62

// ReadOrScanKeyOfAll is ReadOrScanKey for the newest record in the whole topic whose partition 0 has that id. It scans only a
// topic without keys, in which no record deletes another.
func (ks *Keys) ReadOrScanKeyOfAll(id uint64, q KeyQuery) (KeyPage, error) {
	page, err := ks.ReadNewestOfAll(id, [][]byte{q.Key}, 0)
	if err == nil && page.Records[0].Count == 0 {
		page.Records = nil
	}
	if !errors.Is(err, ErrNoKeys) {
		return page, err
	}
	first, err := ks.c.FindID(id)
	if err != nil {
		return page, err
	}
	partitions, err := ks.c.Rows(first.Name)
	if err != nil || partitions[0].ID != id {
		return page, cmp.Or(err, ErrNotFound)
	}
	s := keyScan{c: ks.c, key: q.Key, until: time.Now().Add(keyScanTime)}
	err = s.newestOfAll(partitions, &q)
	if ks.c.KeysOf(id).Since > 0 { // the topic has just got keys, so it may have tombstones
		err = ErrNotIndexed
	}
	return s.KeyPage, err
}

// newestOfAll searches all partitions backwards for the key's last record.
func (s *keyScan) newestOfAll(partitions []Topic, q *KeyQuery) error {
	s.Topic = partitions[0]
	end := s.Topic.Position
	if q.ScanBefore >= scansPositions {
		end = min(end, record.Position(q.ScanBefore-scansPositions))
	}
	m := s.backward()
	for _, t := range partitions {
		m.addAtPosition(new(t.with(q.Patience)).WithOpen(), end)
		s.cover(&t)
	}
	isUnfinished, err := s.search(m, func(b pooledBatch) bool {
		s.Records = []record.Batch{b.Batch}
		s.Partitions = []KeyPartition{{b.partition.number, b.partition.ID}}
		return false
	})
	if isUnfinished {
		s.ScanBefore = scansPositions + record.Offset(m.positionAt(m.frontier()))
	}
	return err
}
