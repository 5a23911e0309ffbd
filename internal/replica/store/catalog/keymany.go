package catalog

import (
	"cmp"
	"errors"
	"slices"

	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// ReadNewest reads the newest record of each key, all at one moment. The page has them in the order of the keys, with a zero
// batch for an absent key. It ends at about maxBytes. Its errors are those of ReadKey with pack.NoWait.
func (ks *Keys) ReadNewest(id uint64, keys [][]byte, maxBytes int) (KeyPage, error) {
	return ks.readNewest(ks.keysOf, id, keys, maxBytes)
}

func (ks *Keys) readNewest(scope keyScope, id uint64, keys [][]byte, maxBytes int) (page KeyPage, _ error) {
	err := ks.withScope(scope, id, func(k *topicKeys) error {
		k.patience = pack.NoWait
		rows := make([]pack.KeyRow, 0, len(keys))
		owners := make([]int, 0, len(keys)) // for each row, the index of its key
		known := len(keys)
		for i, key := range keys {
			r, ok, err := k.newest(key)
			if i > 0 && errors.As(err, new(*DoubtfulKeyError)) {
				known = i // only the page that begins with that key is refused
				break
			}
			if err != nil {
				return err
			}
			if ok && !r.IsTombstone {
				rows = append(rows, r)
				owners = append(owners, i)
			}
		}
		loaded, err := k.loadPage(rows, func(i int) []byte { return keys[owners[i]] }, maxBytes)
		// Each attempt reads all records again. One that waited for any number of evicted chunks would push its first ones
		// out of the cache, and never finish.
		mayEndEarly := pack.IsPending(err) && len(loaded) >= parallelReads
		if err != nil && !mayEndEarly {
			return err
		}
		page = KeyPage{Topic: k.Topic, Records: make([]record.Batch, known), More: len(loaded) < len(rows) || known < len(keys)}
		for i, one := range loaded {
			page.Records[owners[i]] = one
		}
		if k.whole != nil {
			k.whole.describe(&page, rows, owners)
		}
		if len(loaded) < len(rows) {
			page.Records = page.Records[:owners[len(loaded)]]
		}
		return nil
	})
	return page, err
}

// newest returns a key's newest row, which may be a tombstone.
func (k *topicKeys) newest(key []byte) (_ pack.KeyRow, ok bool, _ error) {
	if k.whole != nil {
		return k.newestOfAll(key)
	}
	return k.last(record.HashKey(key), k.runs(), false)
}

// loadPage returns the records of the first rows, which may have any order. They exceed maxBytes by less than one record.
// If a record has yet to come from the bucket, it returns the records before it with the error.
func (k *topicKeys) loadPage(rows []pack.KeyRow, keyOf func(row int) []byte, maxBytes int) (page []record.Batch, _ error) {
	left := max(maxBytes, 1)
	for width := len(rows); len(page) < len(rows) && left > 0; {
		done := len(page)
		width = min(width, len(rows)-done)
		group, size, err := k.loadGroup(rows[done:done+width], func(i int) []byte { return keyOf(done + i) }, left)
		switch {
		case pack.IsPending(err) && width > 1:
			width = 1
		case pack.IsPending(err):
			k.request(rows[done+1:])
			return page, err
		case err != nil:
			return nil, err
		case group == nil:
			width /= 2 // only reading a record tells its size
		default:
			page = append(page, group...)
			left -= size
		}
	}
	return page, nil
}

// loadGroup returns the records of all rows, or nil if they reach maxBytes before the last is read. It reads in the order of
// the log, since any other would read a batch again for each of its records.
func (k *topicKeys) loadGroup(rows []pack.KeyRow, keyOf func(row int) []byte, maxBytes int) (group []record.Batch, size int, err error) {
	order := make([]int, len(rows))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(a, b int) int { return cmp.Compare(rows[a].Position, rows[b].Position) })
	group = make([]record.Batch, len(rows))
	var one, rest record.Batch
	for n, i := range order {
		if size >= maxBytes {
			return nil, 0, nil
		}
		if n > 0 && rows[order[n-1]].Topic != rows[i].Topic { // the offsets of another partition name other records
			one, rest = record.Batch{}, record.Batch{}
		}
		if isRepeated := one.Has(rows[i].Offset); !isRepeated {
			one, err = k.holderOf(&rows[i]).load(&rows[i], &rest, keyOf(i))
			if err != nil {
				return nil, 0, err
			}
		}
		group[i] = one
		size += len(one.Records)
	}
	return group, size, nil
}
