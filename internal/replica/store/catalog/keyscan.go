package catalog

import (
	"bytes"
	"cmp"
	"errors"
	"iter"
	"time"

	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

const (
	// A scan returns at one of these limits. A proxy leaves a node that is silent for a second.
	keyScanBytes = 16 << 20
	keyScanTime  = 200 * time.Millisecond
)

// ReadOrScanKey is ReadKey, but scans a limited part of a topic that has no index. It returns ErrNotIndexed if that could
// give records which later ones have deleted or replaced.
func (ks *Keys) ReadOrScanKey(id uint64, q KeyQuery) (KeyPage, error) {
	page, err := ks.ReadKey(id, q)
	if !errors.Is(err, ErrNoKeys) && !errors.Is(err, ErrNotIndexed) {
		return page, err
	}
	s := keyScan{c: ks.c, key: q.Key, until: time.Now().Add(keyScanTime)}
	s.Topic, err = ks.c.FindID(id)
	if err != nil {
		return page, err
	}
	s.Topic.patience = q.Patience
	s.Topic.seesOpen = true                             // as in the index, a committed record counts also behind an open one
	lowest, err := ks.c.Records.EstimateLowest(s.Topic) // step passes deleted records
	switch t := &s.Topic; {
	case err != nil:
	case q.OnlyNewest:
		err = s.newest(lowest, min(cmp.Or(q.ScanBefore, t.ReadEnd()), t.ReadEnd()))
	case !q.WithDeleted && (t.Keys.TombstoneEnd > 0 || t.Config.Keys == record.KeysNewest):
		err = ErrNotIndexed
	default:
		err = s.history(max(lowest, q.From), &q)
	}
	if ks.c.Visibility(&s.Topic).IsSparse() { // compaction may have removed a record for one that the scan does not reach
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
	// backwardEnd is the offset at which a backward scan of one partition began. It is 0 in a scan of all.
	backwardEnd record.Offset
}

func (s *keyScan) isSpent() bool { return s.Scanned >= keyScanBytes || time.Now().After(s.until) }

func (s *keyScan) history(from record.Offset, q *KeyQuery) (err error) {
	size, isFull := 0, false
	s.Next = from
	end := s.Topic.ReadEnd()
	var cut historyCut
	for s.Next < end && err == nil && !s.More {
		s.Next, err = s.step(s.Next, func(one record.Batch) bool {
			if !cut.note(one.First, s.Topic.Transactions.Open.Has(one.First)) {
				return true
			}
			s.Records = append(s.Records, one)
			size += len(one.Records)
			isFull = len(s.Records) >= q.MaxRecords || size >= q.MaxBytes
			return !isFull
		})
		s.More = s.Next < end && (isFull || s.isSpent())
	}
	if cut.isMade {
		cut.hidesCommitted = cut.hidesCommitted || s.Next < end // the scan has not seen the rest
		s.Next = cut.offset
		s.More = false
		return cmp.Or(err, cut.check(s.Topic.Name, q))
	}
	if pack.IsPending(err) && s.Next > from {
		s.More = true
		err = nil
	}
	return err
}

// step reads once from an offset, and passes on copies of the key's records while take returns true. It returns where to continue.
func (s *keyScan) step(at record.Offset, take func(record.Batch) bool) (record.Offset, error) {
	s.memory = s.memory[:0]
	batches, err := s.c.Records.ReadFrom(s.Topic, at, maxStepBytes, growing(&s.memory))
	if e, ok := errors.AsType[*commitlog.OutOfRangeError](err); ok && uint64(at) < e.Lowest { // retention has overtaken the scan
		return record.Offset(e.Lowest), nil
	} else if err != nil {
		return at, err
	}
	for i := range batches {
		s.Scanned += len(batches[i].Records)
		for one := range recordsWithKey(&batches[i], s.key) {
			if !take(one) {
				return one.Next(), nil
			}
		}
	}
	return batches[len(batches)-1].Next(), nil
}

// recordsWithKey yields a copy of each record of b that has the key.
func recordsWithKey(b *record.Batch, key []byte) iter.Seq[record.Batch] {
	return func(yield func(record.Batch) bool) {
		for offset, rest := b.First, b.Records; len(rest) > 0; offset++ {
			var rec []byte
			rec, rest, _ = record.Cut(rest)
			if !bytes.Equal(record.KeyField(rec), key) {
				continue
			}
			one := record.Batch{First: offset, Position: b.PositionOf(offset), Count: 1, Timestamp: b.Timestamp, Records: record.AppendToBatch(nil, rec)}
			if !yield(one) {
				return
			}
		}
	}
}

// backward returns the merge for a scan from newer records to older ones. It collects only the key's records.
func (s *keyScan) backward() *merge {
	m := newMerge(s.c, true)
	m.key = s.key
	return m
}

// backwardIn is backward for the offsets [lowest, end) of s.Topic.
func (s *keyScan) backwardIn(lowest, end record.Offset) (*merge, *mergedPartition) {
	s.backwardEnd = end
	m := s.backward()
	p := m.addAtOffset(s.Topic, end, s.Topic.PositionAfter)
	p.lowest = lowest
	m.move(p, p.offset, p.head)
	return m, p
}

// search passes the key's records to take, newest first, while it returns true. It reports whether it has stopped at the scan's
// limits instead, or for the bucket. It does so only after some progress, or a client would repeat the same call forever.
func (s *keyScan) search(m *merge, take func(pooledBatch) bool) (isUnfinished bool, _ error) {
	start := m.frontier()
	partitions := max(m.waiting.Len(), 1)
	for {
		for b, ok := m.takeFinal(); ok; b, ok = m.takeFinal() {
			if !take(b) {
				return false, nil
			}
		}
		p, ok := m.waiting.Min()
		if !ok {
			return false, nil
		}
		hasProgress := p.head > start
		if s.backwardEnd > 0 {
			// The client continues by offset. The head can rise without that moving, as when an index shows where an evicted
			// record lies.
			hasProgress = p.offset < s.backwardEnd
		}
		if hasProgress && s.isSpent() {
			return true, nil
		}
		// The key is often near the end, so the steps begin small. They double with each round over the partitions.
		stepBytes := min(max(m.readBytes/partitions, minStepBytes), maxStepBytes)
		err := m.step(p, stepBytes, noRank)
		s.Scanned = m.readBytes
		if hasProgress && pack.IsPending(err) {
			return true, nil
		} else if err != nil {
			return false, err
		}
		m.shrinkPool(maxStepBytes)
	}
}

// newest searches [lowest, end) for the key's last record.
func (s *keyScan) newest(lowest, end record.Offset) error {
	m, p := s.backwardIn(lowest, end)
	isUnfinished, err := s.search(m, func(b pooledBatch) bool {
		if record.TombstoneEnd(b.Records) == 0 {
			s.Records = []record.Batch{b.Batch}
		}
		return false
	})
	if isUnfinished {
		s.ScanBefore = p.offset
	}
	return err
}
