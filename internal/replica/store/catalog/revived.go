package catalog

import (
	"fmt"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// RevivedKeyError stops a reader of a whole topic at a value whose tombstone may be gone from another partition.
type RevivedKeyError struct {
	Topic      string // the bare name
	Partitions int    // how many the topic has
	Partition  int
	Offset     record.Offset
	Key        []byte
}

func (e *RevivedKeyError) Error() string {
	return fmt.Sprintf("key %.100q, at offset %d of %s, may have been deleted: another partition has lost tombstones to a trim or a size limit. "+
		"Write or delete the key again, or read each partition by its name. 'logd key list -topic %s' names all such keys",
		e.Key, e.Offset, record.PartitionName(e.Topic, e.Partition), e.Topic)
}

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
