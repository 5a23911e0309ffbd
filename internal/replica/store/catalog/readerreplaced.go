package catalog

import (
	"errors"
	"fmt"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file keeps a Reader of a whole topic from ending with a value that a lost record had replaced or deleted (K5).
//
// For example, a key has the values 1 and 2 in partition 0, and then 3 in partition 1. A trim of partition 1 takes the 3. With one
// partition, it would have taken 1 and 2 as well. So in a topic that keeps only the newest records, the reader leaves both out.
//
// It stops with an error at the 2 instead if leaving it out could lose a record: in a history, where each record counts, and
// where the cluster only suspects that the key has lost its newest record.

// RevivedKeyError stops a reader of a whole topic at a key's last value, since another partition may have lost a later record.
type RevivedKeyError struct {
	Topic      string // the bare name
	Partitions int    // how many the topic has
	Partition  int
	Offset     record.Offset
	Key        []byte
}

func (e *RevivedKeyError) Error() string {
	return fmt.Sprintf("key %.100q, at offset %d of %s, may have been replaced or deleted: another partition has lost later records to a trim or a size limit, "+
		"or was mirrored out of order. Write or delete the key again, trim that partition past the offset, or read each partition by its name. "+
		"'logd key list -topic %s' names all such keys", e.Key, e.Offset, record.PartitionName(e.Topic, e.Partition), e.Topic)
}

// errNeedsRecords reports a frame whose keys the reader must look at.
var errNeedsRecords = errors.New("the frame may have a doubtful value")

// sift returns the records of a page that the caller may get. If it ends before the page does, the reader returns to that place.
// The error of that place comes only with no records, since the next read meets it again. With neither, the reader must go on.
func (r *Reader) sift(page []PartitionBatch) ([]PartitionBatch, error) {
	firstID, sound := r.countSound(page)
	if sound == len(page) {
		return page, nil
	}
	kept, unread := slices.Clip(page[:sound]), page[sound:]
	err := r.c.Keys.withScope(r.c.Keys.wholeKeysOf, firstID, func(k *topicKeys) error {
		k.patience = r.query.Patience
		kept, unread = slices.Clip(page[:sound]), nil
		for i := sound; i < len(page); i++ {
			parts, rest, err := k.siftBatch(page[i], r.query.Backward)
			kept = append(kept, parts...)
			if err != nil {
				unread = append([]PartitionBatch{rest}, page[i+1:]...)
				return err
			}
		}
		return nil
	})
	if unread != nil {
		r.merge.emptyPool() // it has later batches of the same partitions
	}
	for _, b := range slices.Backward(unread) {
		r.merge.unread(r.partitions[b.Partition].mergedPartition, &b.Batch)
	}
	switch {
	case len(kept) > 0:
		return kept, nil
	case errors.Is(err, errNeedsRecords):
		r.merge.frames = NoFrames // until the next call
		return nil, nil
	}
	return nil, err
}

// countSound returns how many batches at the start of a page lie beyond all doubts, and the id of partition 0. It follows the
// reads of the page, so it knows of each cut that they have met.
func (r *Reader) countSound(page []PartitionBatch) (firstID uint64, _ int) {
	first := r.partitions[0]
	if r.query.Partition != AllPartitions || r.query.WithReplaced || first == nil || !first.HasPartitionedKeys() {
		return 0, len(page)
	}
	r.c.mu.RLock()
	defer r.c.mu.RUnlock()
	doubtEnd := machine.OverlapOf(r.c.stagedPartitions(first.ID)).DoubtEnd
	for i, b := range page {
		if s := r.c.byID[b.PartitionID]; s == nil || b.Position < doubtEnd || b.First < s.staged.Keys.Partition.DoubtfulBefore {
			return first.ID, i
		}
	}
	return first.ID, len(page)
}

// siftBatch returns the parts of b that a reader gets, in the reader's order. With an error, rest has the records that are undecided.
func (k *topicKeys) siftBatch(b PartitionBatch, isBackward bool) (parts []PartitionBatch, rest PartitionBatch, err error) {
	i, isKnown := k.whole.indexByID[b.PartitionID]
	if !isKnown {
		return nil, b, ErrRestoring
	}
	own := k.partition(i)
	if b.Frame != nil {
		return nil, b, errNeedsRecords
	}
	values := k.suspectsIn(own, &b.Batch)
	if isBackward {
		slices.Reverse(values)
	}
	rest = b
	var hidden []record.Offset
	for _, v := range values {
		var isReplaced bool
		isReplaced, err = k.isReplaced(own, v)
		if err != nil && isBackward {
			b.Batch, rest.Batch = b.Within(v.offset+1, b.Next()), b.Within(b.First, v.offset+1)
			break
		}
		if err != nil {
			b.Batch, rest.Batch = b.Within(b.First, v.offset), b.Within(v.offset, b.Next())
			break
		}
		if isReplaced {
			hidden = append(hidden, v.offset)
		}
	}
	slices.Sort(hidden)
	parts = b.without(hidden)
	if isBackward {
		slices.Reverse(parts)
	}
	return parts, rest, err
}

// without returns the runs of b between some of its offsets, which are sorted.
func (b PartitionBatch) without(offsets []record.Offset) (runs []PartitionBatch) {
	for _, offset := range offsets {
		if offset > b.First {
			runs = append(runs, PartitionBatch{b.Within(b.First, offset), b.Partition, b.PartitionID, nil})
		}
		b.Batch = b.Within(offset+1, b.Next())
	}
	if b.Count > 0 {
		runs = append(runs, b)
	}
	return runs
}

// suspect is a record with a key that is no tombstone, and lies at or before a doubtful value of its partition.
type suspect struct {
	key      []byte
	offset   record.Offset
	position record.Position
}

// suspectsIn returns those of a batch of the partition own, oldest first.
func (k *topicKeys) suspectsIn(own *topicKeys, b *record.Batch) (values []suspect) {
	for at, rest := b.First, b.Records; len(rest) > 0; at++ {
		if at >= own.Keys.Partition.DoubtfulBefore && b.PositionOf(at) >= k.whole.doubtEnd {
			break
		}
		var rec []byte
		rec, rest, _ = record.Cut(rest)
		if key := record.KeyField(rec); len(key) > 0 && !record.IsTombstone(rec) {
			values = append(values, suspect{key, at, b.PositionOf(at)})
		}
	}
	return values
}

// isReplaced reports whether a reader must leave out a value of the partition own. It returns a *RevivedKeyError if the reader
// must stop there.
func (k *topicKeys) isReplaced(own *topicKeys, v suspect) (bool, error) {
	if v.position < own.Floor && v.offset < own.Keys.Partition.DoubtfulBefore {
		return false, ErrRestoring // a cut has taken it since the read, so the index no longer knows it. The next read meets that cut
	}
	// A cut casts doubt on the key's last value in each partition, so most keys need no lookup in the others.
	last, ok, err := own.last(record.HashKey(v.key), own.runs(), false)
	if err != nil || !ok || !k.isDoubtful(&last) {
		return false, err
	}
	rows, err := k.newestOfEach(v.key, k.whole.numberOf(&last))
	if err != nil {
		return false, err
	}
	newest := slices.MaxFunc(append(rows, last), byPosition)
	switch {
	case !k.isDoubtful(&newest):
		return false, nil
	case k.Config.Keys == record.KeysNewest && k.holderOf(&newest).Keys.Partition.IsReplaced(newest.Offset):
		return true, nil
	case newest.Position == v.position:
		return false, &RevivedKeyError{k.Name, k.Config.PartitionCount(), k.whole.numberOf(&newest), v.offset, slices.Clone(v.key)}
	}
	return false, nil
}

// isDoubtful reports whether a row is a value that may have lost a later record of its key in another partition. After a
// tombstone, the key is absent whatever a floor has deleted.
func (k *topicKeys) isDoubtful(r *pack.KeyRow) bool {
	return !r.IsTombstone && (r.Position < k.whole.doubtEnd || k.holderOf(r).Keys.Partition.Doubtful().Has(r.Offset))
}
