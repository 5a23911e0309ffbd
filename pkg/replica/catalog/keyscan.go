package catalog

import (
	"bytes"
	"cmp"
	"errors"
	"time"

	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/pack"
)

const (
	// A scan returns at one of these limits. A proxy leaves a node that is silent for a second.
	keyScanBytes = 16 << 20
	keyScanTime  = 200 * time.Millisecond

	keyScanStep = 256 << 10
	// firstWindow is how many records a scan for the newest one reads whatever they cost, so that each call makes progress.
	firstWindow = 16
)

// ReadOrScanKey is ReadKey, but scans a limited part of a topic that has no index. It returns ErrNotIndexed if that could
// give records which later ones have deleted or replaced.
func (c *Catalog) ReadOrScanKey(id uint64, q KeyQuery) (KeyPage, error) {
	page, err := c.ReadKey(id, q)
	if !errors.Is(err, ErrNoKeys) && !errors.Is(err, ErrNotIndexed) {
		return page, err
	}
	s := keyScan{c: c, key: q.Key, until: time.Now().Add(keyScanTime)}
	s.Topic, err = c.FindID(id)
	if err != nil {
		return page, err
	}
	s.Topic.patience = q.Patience
	lowest, err := c.EstimateLowest(s.Topic) // step passes deleted records
	switch t := &s.Topic; {
	case err != nil:
	case q.OnlyNewest:
		err = s.newest(lowest, min(cmp.Or(q.ScanBefore, t.Next), t.Next))
	case !q.WithDeleted && (t.Keys.TombstoneEnd > 0 || t.Config.Keys == record.KeysNewest):
		err = ErrNotIndexed
	default:
		err = s.history(max(lowest, q.From), &q)
	}
	if c.KeysOf(id).Through > 0 { // compaction may have removed a record for one that the scan does not reach
		err = ErrNotIndexed
	}
	return s.KeyPage, err
}

// keyScan fills a page from the topic's records.
type keyScan struct {
	KeyPage
	c      *Catalog
	key    []byte
	until  time.Time
	memory []byte
}

func (s *keyScan) isSpent() bool { return s.Scanned >= keyScanBytes || time.Now().After(s.until) }

func (s *keyScan) history(from record.Offset, q *KeyQuery) (err error) {
	size, isFull := 0, false
	s.Next = from
	for s.Next < s.Topic.Next && err == nil && !s.More {
		s.Next, err = s.step(s.Next, s.Topic.Next, func(one record.Batch) bool {
			s.Records = append(s.Records, one)
			size += len(one.Records)
			isFull = len(s.Records) >= q.MaxRecords || size >= q.MaxBytes
			return !isFull
		})
		s.More = s.Next < s.Topic.Next && (isFull || s.isSpent())
	}
	if pack.IsPending(err) && s.Next > from {
		s.More = true
		err = nil
	}
	return err
}

// newest searches [lowest, end). Topics can only be read forwards, so it goes back in growing windows.
func (s *keyScan) newest(lowest, end record.Offset) (err error) {
	var found record.Batch
	for width, isFirst := record.Offset(firstWindow), true; end > lowest && found.Count == 0; isFirst = false {
		begin := end - min(width, end-lowest)
		before := s.Scanned
		for at := begin; at < end; {
			if !isFirst && s.isSpent() {
				s.ScanBefore = end
				return nil
			}
			at, err = s.step(at, end, func(one record.Batch) bool { found = one; return true })
			if pack.IsPending(err) && !isFirst {
				s.ScanBefore = end
				return nil
			} else if err != nil {
				return err
			}
		}
		end = begin
		if s.Scanned-before < keyScanBytes/8 {
			width = min(2*width, end)
		}
	}
	if found.Count > 0 && record.TombstoneEnd(found.Records) == 0 {
		s.Records = []record.Batch{found}
	}
	return nil
}

// step reads once from [at, end), and passes on copies of the key's records while take returns true. It returns where to continue.
func (s *keyScan) step(at, end record.Offset, take func(record.Batch) bool) (record.Offset, error) {
	s.memory = s.memory[:0]
	batches, err := s.c.Read(s.Topic, at, keyScanStep, growing(&s.memory))
	if e, ok := errors.AsType[*commitlog.OutOfRangeError](err); ok && uint64(at) < e.Lowest { // retention has overtaken the scan
		return record.Offset(e.Lowest), nil
	} else if err != nil || len(batches) == 0 {
		return at, cmp.Or(err, ErrRestoring)
	}
	for _, b := range batches {
		s.Scanned += len(b.Records)
		for offset, rest := b.First, b.Records; len(rest) > 0 && offset < end; offset++ {
			var rec []byte
			rec, rest, _ = record.Cut(rest)
			if offset >= at && bytes.Equal(record.KeyField(rec), s.key) &&
				!take(record.Batch{First: offset, Position: b.PositionOf(offset), Count: 1, Timestamp: b.Timestamp, Records: record.AppendToBatch(nil, rec)}) {
				return offset + 1, nil
			}
		}
	}
	return min(batches[len(batches)-1].Next(), end), nil
}
