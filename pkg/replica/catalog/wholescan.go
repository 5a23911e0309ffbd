package catalog

import (
	"cmp"
	"errors"
	"time"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/pack"
)

// scansPositions marks a ScanBefore that is a position. One without it is an offset from before the topic grew.
const scansPositions = 1 << 62

// ReadOrScanKeyOfAll is ReadOrScanKey for the newest record in the whole topic whose partition 0 has that id. It scans only a
// topic without keys, in which no record deletes another.
func (c *Catalog) ReadOrScanKeyOfAll(id uint64, q KeyQuery) (KeyPage, error) {
	page, err := c.ReadNewestOfAll(id, [][]byte{q.Key}, 0)
	if err == nil && page.Records[0].Count == 0 {
		page.Records = nil
	}
	if !errors.Is(err, ErrNoKeys) {
		return page, err
	}
	first, err := c.FindID(id)
	if err != nil {
		return page, err
	}
	partitions, err := c.Rows(first.Name)
	if err != nil || partitions[0].ID != id {
		return page, cmp.Or(err, ErrNotFound)
	}
	s := wholeScan{keyScan{c: c, key: q.Key, until: time.Now().Add(keyScanTime)}, partitions}
	err = s.run(&q)
	if c.KeysOf(id).Since > 0 { // the topic has just got keys, so it may have tombstones
		err = ErrNotIndexed
	}
	return s.KeyPage, err
}

// wholeScan searches all partitions backwards, in growing windows of positions.
type wholeScan struct {
	keyScan
	partitions []Topic
}

func (s *wholeScan) run(q *KeyQuery) error {
	whole := s.partitions[0]
	floor := whole.Position
	for i := range s.partitions {
		t := &s.partitions[i]
		t.patience = q.Patience
		whole.PositionAfter = max(whole.PositionAfter, t.PositionAfter)
		if t.HasRecords() {
			floor = min(floor, t.Floor)
		}
	}
	end := whole.PositionAfter
	if q.ScanBefore >= scansPositions {
		end = min(end, record.Position(q.ScanBefore-scansPositions))
	}
	width := record.Position(firstWindow * len(s.partitions))
	for isFirst := true; end > floor && s.Records == nil; isFirst = false {
		begin := end - min(width, end-floor)
		before := s.Scanned
		err := s.search(begin, end, !isFirst)
		if errors.Is(err, errScanSpent) || pack.IsPending(err) && !isFirst {
			s.Records = nil // an unsearched partition may have a later record
			s.ScanBefore = scansPositions + record.Offset(end)
			break
		}
		if err != nil {
			return err
		}
		end = begin
		if s.Scanned-before < keyScanBytes/2 {
			width *= 4
		}
	}
	s.Topic = whole
	return nil
}

var errScanSpent = errors.New("the scan has reached its limit")

// search puts the key's last record among the positions [begin, end) into the page.
func (s *wholeScan) search(begin, end record.Position, mayStop bool) error {
	take := func(one record.Batch) bool {
		if s.Records == nil || one.Position > s.Records[0].Position {
			s.Records = []record.Batch{one}
			s.Partitions = []KeyPartition{{partitionOf(s.Topic.Name), s.Topic.ID}}
		}
		return true
	}
	for _, t := range s.partitions {
		if max(begin, t.Floor) >= min(end, t.PositionAfter) {
			continue
		}
		s.Topic = t
		at, beginErr := s.c.OffsetFrom(t, begin)
		to, endErr := s.c.OffsetFrom(t, end)
		err := cmp.Or(beginErr, endErr)
		for at < to && err == nil {
			if mayStop && s.isSpent() {
				return errScanSpent
			}
			at, err = s.step(at, to, take)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
