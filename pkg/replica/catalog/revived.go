package catalog

import (
	"fmt"
	"slices"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/pack"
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

// CheckRevived returns a *RevivedKeyError for the first record of b that may bring a deleted key back: a value below its
// partition's RevivedBefore whose key has no later record in any partition (K5). id is that of b's partition.
//
// A reader of a whole topic calls it after each read. It looks up only the keys below that offset, which is 0 in most topics.
// Its other errors are those of ReadKey with pack.NoWait.
func (c *Catalog) CheckRevived(id uint64, b *record.Batch) error {
	end := c.KeysOf(id).Partition.RevivedBefore
	if b.First >= end || b.IsHole() {
		return nil
	}
	own, err := c.FindID(id)
	if err != nil || !own.HasPartitionedKeys() {
		return err
	}
	first, err := c.Find(record.BaseTopic(own.Name))
	if err != nil {
		return err
	}
	var revived *RevivedKeyError
	err = c.withScope(c.wholeKeysOf, first.ID, func(k *topicKeys) error {
		for at, rest := b.First, b.Records; len(rest) > 0 && at < end; at++ {
			var rec []byte
			rec, rest, _ = record.Cut(rest)
			key := record.KeyField(rec)
			if len(key) == 0 || record.IsTombstone(rec) {
				continue
			}
			rows, err := k.newestOfEach(key, -1)
			if err != nil {
				return err
			}
			if !slices.ContainsFunc(rows, func(r pack.KeyRow) bool { return r.Position > b.PositionOf(at) }) {
				revived = &RevivedKeyError{first.Name, first.Config.PartitionCount(), partitionOf(own.Name), at, slices.Clone(key)}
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
