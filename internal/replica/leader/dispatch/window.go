package dispatch

import (
	"errors"
	"hash/maphash"
	"slices"

	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

const (
	// A window ends at one of these sizes, which bound the time and the memory of its scan.
	maxWindowRecords = 1 << 16
	maxWindowBytes   = 16 << 20

	// The pages of a scan double between these sizes, so that a short window reads little beyond its end.
	firstScanPage = 4 << 10
	lastScanPage  = 512 << 10
)

// window lets a consumer of a whole topic take the partitions in any order, and still get each key's records in the order of
// the log. It is the longest run of unread records, by position, in which no key occurs in two partitions. For example:
//
//	position     1   2   3   4   5   6
//	partition 0  a   b       c
//	partition 1          d       a   b
//
// The first window ends before position 5, where key a appears in a second partition. The next begins there, once both
// partitions have reached their ends. A key with only tombstones in a window does not count, since their order changes nothing.
// So one deletion in several partitions ends at most one window.
//
// A window states a fact about records, not about a consumer, and so needs no epoch. The zero value has no records. The caller
// must serialize all calls.
type window struct {
	topicID uint64          // of the first partition
	starts  []record.Offset // by partition; the scan began there
	ends    []record.Offset // by partition; after its last record in the window, or else its start. It is never changed in place

	// stalled is the reader of a scan that waits for the bucket. A new one would begin again, and might never get the first
	// records of 1,000 partitions into the cache at once.
	stalled *catalog.Reader
}

// windowEnds says how far a consumer may read each partition. It is immutable.
type windowEnds struct {
	offsets []record.Offset // by partition
}

// of returns the offset below which the records of a partition may be delivered.
func (e windowEnds) of(partition int) record.Offset { return offsetIn(e.offsets, partition) }

// offsetIn returns 0 for a partition that is newer than the offsets.
func offsetIn(offsets []record.Offset, partition int) record.Offset {
	if partition >= len(offsets) {
		return 0
	}
	return offsets[partition]
}

// update returns the ends of the current window, and finds the next one if the consumer has reached them all. The partitions
// are the result of Catalog.Rows, and from has the first unread offset of each by number.
//
// It never waits for the bucket, so the caller may hold a lock. After an error that pack.IsPending, the next call gets further.
func (w *window) update(topics *catalog.Catalog, partitions []catalog.Topic, from []record.Offset) (windowEnds, error) {
	all := windowEnds{offsets: make([]record.Offset, partitionOf(partitions[len(partitions)-1].Name)+1)}
	stable := catalog.StablePosition(partitions)
	for i := range partitions {
		end, err := orderedEnd(topics, &partitions[i], stable)
		if err != nil {
			return windowEnds{}, err
		}
		all.offsets[partitionOf(partitions[i].Name)] = end
	}
	unread := make([]record.Offset, len(all.offsets))
	lagging := 0
	for partition, end := range all.offsets {
		unread[partition] = min(offsetIn(from, partition), end)
		if unread[partition] < end {
			lagging++
		}
	}
	if lagging <= 1 { // one partition alone needs no scan
		return all, nil
	}
	// After a rewind, the records before the starts are unread again, and the window knows nothing of their keys.
	isValid := w.topicID == partitions[0].ID && !isAnyBelow(unread, w.starts)
	if isFinished := !isAnyBelow(unread, w.ends); !isValid || isFinished {
		if err := w.scan(topics, partitions, unread); err != nil {
			return windowEnds{}, err
		}
	}
	if isAnyBelow(unread, w.ends) {
		return windowEnds{offsets: w.ends}, nil
	}
	return all, nil
}

// orderedEnd returns the offset below which the records of t may be delivered in each key's order. A record that follows the first
// open one of any partition may have its key, and must wait for it.
func orderedEnd(topics *catalog.Catalog, t *catalog.Topic, stable record.Position) (record.Offset, error) {
	if stable >= min(t.PositionAfter, t.StablePosition()) {
		return t.ReadEnd(), nil
	}
	return topics.Records.OffsetFrom(t.NoWait(), stable)
}

// isAnyBelow reports whether any partition's offset is below its bound.
func isAnyBelow(offsets, bounds []record.Offset) bool {
	for partition, bound := range bounds {
		if offsetIn(offsets, partition) < bound {
			return true
		}
	}
	return false
}

// forget makes the next update scan again. A consumer needs that if compaction or retention has removed the rest of its window.
func (w *window) forget() { *w = window{} }

// scan replaces w with the window that begins at the offsets from.
func (w *window) scan(topics *catalog.Catalog, partitions []catalog.Topic, from []record.Offset) (err error) {
	reader := w.stalled
	if w.topicID != partitions[0].ID || !slices.Equal(w.starts, from) {
		reader = nil
	}
	*w = window{topicID: partitions[0].ID, starts: from, ends: from}
	if reader == nil {
		reader, err = readerFrom(topics, partitions, from)
		if err != nil {
			return err
		}
	}
	// Later records may be in partitions that the caller does not know yet.
	s := windowScan{stop: catalog.StablePosition(partitions), ends: slices.Clone(from), keys: make(map[uint64]keyUse)}
	err = s.read(reader)
	switch {
	case err == nil, s.records > 0: // a shorter window is valid too, and the next scan meets an error that lasts
		w.ends = s.ends
		return nil
	case pack.IsPending(err):
		w.stalled = reader
	case errors.Is(err, catalog.ErrRecordsMissed), errors.Is(err, catalog.ErrTombstonesMissed):
		// Retention or compaction has overtaken the scan. The call is retried, and its own read tells what the consumer has lost.
		return catalog.ErrRestoring
	}
	return err
}

// readerFrom returns a reader of the records that the partitions still have from those offsets on.
func readerFrom(topics *catalog.Catalog, partitions []catalog.Topic, from []record.Offset) (*catalog.Reader, error) {
	offsets := make(map[int]record.Offset, len(partitions))
	for i := range partitions {
		partition := partitionOf(partitions[i].Name)
		offset, err := topics.Records.ReadableFrom(partitions[i].NoWait(), from[partition])
		if err != nil {
			return nil, err
		}
		offsets[partition] = offset
	}
	return topics.Records.NewReader(catalog.Query{
		Topic: record.BaseTopic(partitions[0].Name), Partition: catalog.AllPartitions, Offsets: offsets, WithReplaced: true, Patience: pack.NoWait,
	})
}

// windowScan collects the records of one window.
type windowScan struct {
	stop record.Position // the window has no record from here on
	ends []record.Offset

	keys           map[uint64]keyUse // by hash. Two keys with one hash can only make the window shorter
	records, bytes int
}

// keyUse is what a window has of one key.
type keyUse struct {
	partition   int32 // of its first record
	isInSeveral bool
	hasValue    bool
}

var windowSeed = maphash.MakeSeed()

// read adds records until the window is complete.
func (s *windowScan) read(reader *catalog.Reader) error {
	for size := firstScanPage; ; size = min(2*size, lastScanPage) {
		page, err := reader.Read(size, func(n int) []byte { return make([]byte, n) })
		if err != nil {
			return err
		}
		if len(page) == 0 {
			return nil
		}
		for i := range page {
			if isComplete, err := s.addBatch(&page[i]); err != nil || isComplete {
				return err
			}
		}
	}
}

func (s *windowScan) addBatch(b *catalog.PartitionBatch) (isComplete bool, err error) {
	rest := b.Records
	for offset := b.First; offset < b.Next(); offset++ {
		var rec []byte
		rec, rest, err = record.Cut(rest)
		if err != nil {
			return false, err
		}
		_, rec = record.CutDue(rec)
		// Only a topic that has replaced the caller's can have an unknown partition before the stop.
		if b.PositionOf(offset) >= s.stop || b.Partition >= len(s.ends) || !s.addKey(rec, int32(b.Partition)) {
			return true, nil
		}
		s.ends[b.Partition] = offset + 1
		s.records++
		s.bytes += len(rec)
		if s.records >= maxWindowRecords || s.bytes >= maxWindowBytes {
			return true, nil
		}
	}
	return false, nil
}

// addKey notes the key of a record, and returns false if that record must wait for the next window.
func (s *windowScan) addKey(rec []byte, partition int32) bool {
	key := record.KeyField(rec)
	if len(key) == 0 {
		return true
	}
	hash := maphash.Bytes(windowSeed, key)
	use, isKnown := s.keys[hash]
	if !isKnown {
		use.partition = partition
	}
	use.isInSeveral = use.isInSeveral || use.partition != partition
	use.hasValue = use.hasValue || !record.IsTombstone(rec)
	s.keys[hash] = use
	return !use.isInSeveral || !use.hasValue
}
