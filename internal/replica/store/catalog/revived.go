package catalog

import (
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// CheckRevived returns a *RevivedKeyError for the first record of b that may bring a deleted key back: a value that may have
// lost its tombstone, and whose key has no later record in any partition (K5). id is that of b's partition.
//
// A reader of a whole topic calls it after each read. It looks up only the keys of such values, and most topics have none.
// Its other errors are those of ReadKey with pack.NoWait.
func (ks *Keys) CheckRevived(id uint64, b *record.Batch) error { return ks.checkRevived(id, b, false) }

// CheckRevivedBackward is CheckRevived for a reader that begins with the newest record, so it names the last such record of b.
func (ks *Keys) CheckRevivedBackward(id uint64, b *record.Batch) error {
	return ks.checkRevived(id, b, true)
}

func (ks *Keys) checkRevived(id uint64, b *record.Batch, isBackward bool) error {
	keys := ks.c.KeysOf(id)
	values := valuesIn(b, keys.Partition.Revived())
	if len(values) == 0 {
		return nil
	}
	own, err := ks.c.FindID(id)
	if err != nil || !own.HasPartitionedKeys() {
		return err
	}
	first, err := ks.c.Find(record.BaseTopic(own.Name))
	if err != nil {
		return err
	}
	if isBackward {
		slices.Reverse(values)
	}
	var revived *RevivedKeyError
	err = ks.withScope(ks.wholeKeysOf, first.ID, func(k *topicKeys) error {
		for _, v := range values {
			rows, err := k.newestOfEach(v.key, -1)
			if err != nil {
				return err
			}
			if !slices.ContainsFunc(rows, func(r pack.KeyRow) bool { return r.Position > b.PositionOf(v.offset) }) {
				revived = &RevivedKeyError{first.Name, first.Config.PartitionCount(), partitionOf(own.Name), v.offset, slices.Clone(v.key)}
				break
			}
		}
		return nil
	})
	if err == nil && revived != nil {
		return revived
	}
	return err
}

// keyedValue is a record that has a key, and is no tombstone.
type keyedValue struct {
	key    []byte
	offset record.Offset
}

// valuesIn returns those of b that are in a doubt, oldest first.
func valuesIn(b *record.Batch, doubt entry.DoubtSet) (values []keyedValue) {
	for at, rest := b.First, b.Records; len(rest) > 0 && at < doubt.Before; at++ {
		var rec []byte
		rec, rest, _ = record.Cut(rest)
		if key := record.KeyField(rec); len(key) > 0 && !record.IsTombstone(rec) && doubt.Has(at) {
			values = append(values, keyedValue{key, at})
		}
	}
	return values
}
