package catalog

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// KeyRange selects the records of a key in [From, Until).
type KeyRange struct {
	KeyQuery
	Until record.Offset // may lie beyond the topic's end
	// NewestFirst reverses the records of a page. Its Next is then the Until of the next page.
	NewestFirst bool
}

// ReadKeyRange is ReadKey for a range.
func (ks *Keys) ReadKeyRange(id uint64, q KeyRange) (page KeyPage, _ error) {
	var end record.Offset
	err := ks.withKeys(id, func(k *topicKeys) error {
		page = KeyPage{Topic: k.Topic}
		k.patience = q.Patience
		var err error
		end, err = k.historyEnd(&q.KeyQuery, q.Until)
		if err != nil {
			return err
		}
		decided := q
		decided.Until = end
		rows, err := k.findRange(&decided, &page.Since)
		if err != nil {
			return err
		}
		page.Records, err = k.loadPage(rows[:min(len(rows), max(q.MaxRecords, 1))], func(int) []byte { return q.Key }, q.MaxBytes)
		if len(page.Records) == 0 {
			return err
		}
		page.More = len(page.Records) < len(rows)
		return nil
	})
	switch {
	case page.More && q.NewestFirst:
		page.Next = page.Records[len(page.Records)-1].First
	case page.More:
		page.Next = page.Records[len(page.Records)-1].Next()
	case q.NewestFirst:
		page.Next = min(q.From, end)
	default:
		page.Next = max(q.From, end)
	}
	return page, err
}

// findRange returns the rows of a page in its order, and at least one more if there is one.
func (k *topicKeys) findRange(q *KeyRange, since *record.Offset) ([]pack.KeyRow, error) {
	hash := record.HashKey(q.Key)
	hasOneRecord := k.Config.Keys == record.KeysNewest && !q.WithDeleted
	if !q.NewestFirst || hasOneRecord {
		rows, err := k.find(hash, &q.KeyQuery, since)
		return slices.DeleteFunc(rows, func(r pack.KeyRow) bool { return r.Offset >= q.Until }), err
	}
	if !q.WithDeleted && k.Keys.TombstoneEnd > 0 {
		// A tombstone beyond the range deletes the records in it too.
		tombstone, ok, err := k.last(hash, k.runs(), true)
		if err != nil {
			return nil, err
		}
		if ok {
			*since = tombstone.Offset + 1
		}
	}
	return k.findBackward(hash, max(q.From, *since), min(q.Until, k.Next), max(q.MaxRecords, 1)+1)
}

// findBackward returns the newest rows of a key in [from, until), with its tombstones, newest first.
func (k *topicKeys) findBackward(hash record.KeyHash, from, until record.Offset, limit int) (rows []pack.KeyRow, _ error) {
	err := k.unpacked(hash, func(r pack.KeyRow) bool {
		if from <= r.Offset && r.Offset < until {
			rows = append(rows, r)
		}
		return r.Offset > from && len(rows) < limit
	})
	if err != nil {
		return nil, err
	}
	runs := k.runs()
	for i := len(runs) - 1; i >= 0 && len(rows) < limit; i-- {
		if err := k.open(&runs[i]); err != nil {
			return nil, err
		}
		for _, isTombstone := range []bool{false, true} {
			below := until
			for range limit {
				r, ok := k.lastInFile(pack.KeyID{Topic: k.ID, Hash: hash, IsTombstone: isTombstone}, below)
				if !ok || r.Offset < from || !k.includes(&r) {
					break
				}
				rows = append(rows, r)
				below = r.Offset
			}
		}
	}
	slices.SortFunc(rows, func(a, b pack.KeyRow) int { return cmp.Compare(b.Offset, a.Offset) })
	return rows[:min(len(rows), limit)], k.file.Err
}

// ReadOrScanKeyRange is ReadOrScanKey for a range.
func (ks *Keys) ReadOrScanKeyRange(id uint64, q KeyRange) (KeyPage, error) {
	page, err := ks.ReadKeyRange(id, q)
	if !errors.Is(err, ErrNoKeys) && !errors.Is(err, ErrNotIndexed) {
		return page, err
	}
	if q.NewestFirst {
		return ks.scanKeyBackward(id, &q)
	}
	q.AwaitsBelow = min(q.AwaitsBelow, q.Until)
	page, err = ks.ReadOrScanKey(id, q.KeyQuery)
	if page.Next >= q.Until {
		page.Records = slices.DeleteFunc(page.Records, func(b record.Batch) bool { return b.First >= q.Until })
		page.Next = max(q.From, q.Until)
		page.More = false
	}
	return page, err
}

func (ks *Keys) scanKeyBackward(id uint64, q *KeyRange) (KeyPage, error) {
	t, err := ks.c.FindID(id)
	if err != nil {
		return KeyPage{}, err
	}
	// A record beyond the range may have deleted or replaced those in it.
	if !q.WithDeleted && (t.Keys.TombstoneEnd > 0 || t.Config.Keys == record.KeysNewest) {
		return KeyPage{}, ErrNotIndexed
	}
	lowest, err := ks.c.Records.EstimateLowest(t)
	if err != nil {
		return KeyPage{}, err
	}
	s := keyScan{KeyPage: KeyPage{Topic: new(t.with(q.Patience)).WithOpen()}, c: ks.c, key: q.Key, until: time.Now().Add(keyScanTime)}
	err = s.historyBackward(max(lowest, q.From), min(q.Until, t.Next), &q.KeyQuery)
	if ks.c.Visibility(&t).IsSparse() { // compaction may have removed a record for one that the scan does not reach
		err = ErrNotIndexed
	}
	return s.KeyPage, err
}

// historyBackward fills the page from [lowest, end), newest first.
func (s *keyScan) historyBackward(lowest, end record.Offset, q *KeyQuery) error {
	m, p := s.backwardIn(lowest, end)
	size := 0
	isFull := false
	isUnfinished, err := s.search(m, func(b pooledBatch) bool {
		s.Records = append(s.Records, b.Batch)
		size += len(b.Records)
		isFull = len(s.Records) >= q.MaxRecords || size >= q.MaxBytes
		return !isFull
	})
	switch {
	case isFull:
		s.Next = s.Records[len(s.Records)-1].First
	case isUnfinished:
		s.Next = p.offset
	default:
		s.Next = min(lowest, end)
	}
	s.More = lowest < s.Next
	return err
}
