package catalog

import (
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// refreshWhole is Refresh for all partitions of the topic with a bare name. It can also return a *DoubtfulKeyError.
func (ks *Keys) refreshWhole(l *Lookup, base string) error {
	first, err := ks.c.Find(base)
	if err != nil {
		return err
	}
	return ks.withScope(ks.wholeKeysOf, first.ID, func(k *topicKeys) error {
		var next record.Offset
		var nullsSince uint64 // both sums rise with any partition's value
		for _, p := range k.whole.partitions {
			next += p.Next
			nullsSince += p.Keys.Nulls.Since
		}
		stillHolds := l.TopicID == k.ID && l.nullsSince == nullsSince
		if stillHolds && l.Next == next {
			return nil
		}
		k.includeOpen()
		var now record.KeyLookup
		var r pack.KeyRow
		var ok bool
		var err error
		// Records that were packed since the last lookup have left the index in memory. Only without any can the key files be
		// skipped.
		if stillHolds && k.view.Packed <= l.seen && l.seen <= k.Position {
			now = l.KeyLookup
			r, ok, err = k.newestUnpackedOfAll(l.Hash, l.seen)
		} else {
			r, ok, err = k.newestOfAll([]byte(l.WholeKey))
			if err == nil && !ok && l.SeesPins {
				r, ok, err = k.newestPinnedOfAll(l.Hash)
			}
		}
		switch {
		case err != nil:
			return err
		case ok && r.IsTombstone:
			now = record.KeyLookup{}
		case ok:
			now = record.KeyLookup{Exists: true, Offset: r.Offset, Position: r.Position, PartitionID: r.Topic}
			now.NullsSince = k.holderOf(&r).Keys.Nulls.Since
		}
		now.TopicID = k.ID
		now.Next = next
		l.KeyLookup = now
		l.seen = k.Position
		l.nullsSince = nullsSince
		return nil
	})
}

// newestPinnedOfAll is lastPinned for all partitions.
func (k *topicKeys) newestPinnedOfAll(hash record.KeyHash) (newest pack.KeyRow, ok bool, _ error) {
	for i := range k.whole.partitions {
		r, exists, err := k.partition(i).lastPinned(hash)
		if err != nil {
			return pack.KeyRow{}, false, err
		}
		if exists && r.Position >= newest.Position {
			newest, ok = r, true
		}
	}
	return newest, ok, nil
}

// newestUnpackedOfAll returns a key's newest row at or after a position, in any partition. No record from there on may be packed.
func (k *topicKeys) newestUnpackedOfAll(hash record.KeyHash, since record.Position) (newest pack.KeyRow, ok bool, _ error) {
	for i := range k.whole.partitions {
		p := k.partition(i)
		if p.PositionAfter <= since {
			continue
		}
		r, exists, err := p.last(hash, nil, false)
		if err != nil {
			return pack.KeyRow{}, false, err
		}
		if exists && r.Position >= max(since, newest.Position) {
			newest = r
			ok = true
		}
	}
	if ok {
		return newest, ok, k.refuseOpen(&newest)
	}
	return newest, ok, nil
}
