package manifest

import (
	"math"

	"github.com/logd-io/logd/internal/wire/record"
)

// Visibility says what a reader may see of one partition. It is immutable.
//
// Files can hold more than a reader may see. For example, an erased value stays in its pack until the next purge. So all
// code that takes records from files asks this type: reads by offset and by key, backups, mirrors, packing, and the tools for
// a stopped node. It answers five questions:
//
//	what does a stored batch show?        Show, ShowAll, Hides, Includes and IsOpen
//	may a frame leave undecoded?          ShowsAsStored
//	where do readers stop?                End
//	can an offset lack a record?          AllowsHoles and IsSparse
//	are cached records still valid?       Version
//
// Each protocol decides for itself how it presents a placeholder or a hole.
type Visibility struct {
	partition   Partition
	erased      Erasures
	aborted     Aborted
	lastErasure uint64 // the index of the newest entry that has erased records of any topic
	files       filesVersion

	// These three are set only for a reader of older files. See InOlderFiles.
	erasedEarlier  Erasures
	abortedEarlier Aborted
	purged         *PurgedErasures
}

// Partition is what Visibility needs to know of a partition's replicated state.
type Partition struct {
	ID       uint64
	Next     record.Offset   // the offset of its next append
	Floor    record.Position // the reader's floor. For a queue, it lies below the pinned records
	FirstPin record.Offset
	HasKeys  bool
	// Through and Clean are those of Compaction.
	Through, Clean record.Offset
	Nulls          Nulls

	HasGaps         bool // a restore or a failover has made it leave offsets out
	HasTransactions bool // a transaction has ever enrolled it
	Open            OpenRanges
}

// Stored returns the Partition for a pass over files, which takes whatever offsets it finds there.
func Stored(id uint64) Partition { return Partition{ID: id, Next: math.MaxUint64} }

// Visibility returns the visibility of a partition in the files that m names, and in the log that follows them.
func (m *Manifest) Visibility(p Partition) Visibility {
	return Visibility{partition: p, erased: m.Erasures, aborted: m.Aborted, lastErasure: m.Urgent, files: filesVersion{m.Last, len(m.Runs)}}
}

// Visibility returns what the batches that r retains show. topic is the id of the partition that r belongs to.
func (r *Rule) Visibility(topic uint64) Visibility {
	p := Stored(topic)
	p.Nulls = r.Nulls
	return Visibility{partition: p, erased: r.Erased, aborted: r.Aborted}
}

// CanShow reports whether the visibilities of m are valid for records that were read under an older manifest. They are not
// after a purge, which removes erased and aborted values from the files and then forgets them. The reader must then read
// those records again, or use InOlderFiles.
func (m *Manifest) CanShow(older *Manifest) bool { return m.Purged == older.Purged }

// InOlderFiles returns v for a reader that keeps the files of an older manifest, as a backup does. Those files still have
// values that were purged since. purged lists the erasures that came after the older manifest and were purged too. It may be nil.
func (v Visibility) InOlderFiles(older *Manifest, purged *PurgedErasures) Visibility {
	v.erasedEarlier = older.Erasures
	v.abortedEarlier = older.Aborted
	v.purged = purged
	return v
}

// Show changes a stored batch into what a reader sees: an aborted batch becomes a hole, each erased record a placeholder, and a
// null value may become a tombstone. It does not write to the memory of b.Records, which other readers may share. Showing a batch
// again changes nothing.
//
// It leaves open records as they are, since packs and mirrors need those. Any other reader stops at End.
func (v Visibility) Show(b *record.Batch) {
	id := v.partition.ID
	if v.IsAborted(b.First) { // a batch is aborted whole
		b.Records = nil
		return
	}
	// Tombstones come first. An erasure keeps a tombstone, but would give a null value a placeholder, and so revive its key.
	v.partition.Nulls.show(id, v.erased, b)
	if len(v.erasedEarlier) > 0 {
		v.erasedEarlier.Hide(id, b)
	}
	if len(v.erased) > 0 {
		v.erased.Hide(id, b)
	}
	if v.purged != nil {
		v.purged.Hide(id, b)
	}
}

// ShowAll is Show for the consecutive batches of one read. It also drops the offsets from End on, since the files may be
// newer than the partition's state. It reuses the slice.
func (v Visibility) ShowAll(batches []record.Batch) []record.Batch {
	for i := range batches {
		b := &batches[i]
		if b.First >= v.End() {
			return batches[:i]
		}
		if b.Next() > v.End() {
			*b = b.Within(b.First, v.End())
		}
		v.Show(b)
	}
	return batches
}

// IsAborted reports whether Show turns the record at an offset into a hole.
func (v Visibility) IsAborted(offset record.Offset) bool {
	return v.aborted.Has(v.partition.ID, offset) || v.abortedEarlier.Has(v.partition.ID, offset)
}

// IsOpen reports whether the record at an offset belongs to a transaction that has not ended.
func (v Visibility) IsOpen(offset record.Offset) bool {
	return v.partition.Open.Has(offset) && !v.IsAborted(offset) // the manifest may be newer than the partition's state
}

// Hides reports whether Show erases or drops any of the offsets [from, to). If it does not, a caller may trust the times that an
// index has for them, or copy their files unread.
func (v Visibility) Hides(from, to record.Offset) bool {
	id := v.partition.ID
	if v.aborted.Overlaps(id, from, to) || v.abortedEarlier.Overlaps(id, from, to) {
		return true
	}
	if v.purged != nil && v.purged.overlap(id, from, to) {
		return true
	}
	return len(v.erased.In(id, from, to)) > 0 || len(v.erasedEarlier.In(id, from, to)) > 0
}

// Frame is what an index says about the records of a compressed frame.
type Frame struct {
	Offsets  Range
	Count    uint64          // of its records. It is less than its offsets if the frame has holes
	Position record.Position // of its first record
}

// ShowsAsStored reports whether a reader that wants a range of offsets gets every record of a frame exactly as it is stored.
// Only then may the frame leave the node undecoded, since its receiver can read all of it. In doubt it returns false, and the
// reader gets the records from Show. So whatever Show or End learn to hide must make it return false too.
func (v Visibility) ShowsAsStored(f Frame, wanted Range) bool {
	from, to := f.Offsets.From, f.Offsets.To
	switch {
	case from < wanted.From || to > min(wanted.To, v.End()):
		return false
	case f.Position < v.partition.Floor: // its first records are deleted, or only a queue keeps them
		return false
	case f.Count != uint64(to-from): // the receiver numbers the records by counting them
		return false
	case from < v.partition.Nulls.End: // only the records tell whether one is a null value
		return false
	}
	return !v.Hides(from, to)
}

// Includes reports whether a record that an index lists exists for the reader. Indexes keep the entries of records that
// are deleted, open or aborted, and another reader may have extended an index beyond the moment of this one.
//
// It includes the records behind an open one. A key's newest value does not depend on the order of other keys' records.
func (v Visibility) Includes(offset record.Offset, position record.Position) bool {
	isRetained := position >= v.partition.Floor && offset < v.partition.Next
	return isRetained && !v.partition.Open.Has(offset) && !v.IsAborted(offset)
}

// End returns the offset at which readers stop and wait, the stable offset: that of the first open record, or else the
// partition's Next. Code that means where the next append goes, such as a condition or a consumer's lag, uses Next instead.
func (v Visibility) End() record.Offset {
	if first, ok := v.partition.Open.First(); ok {
		return first.From
	}
	return v.partition.Next
}

// AllowsHoles reports whether offsets above the floor may lack a record. If not, a missing record there is a fault, and a
// reader must fail instead of skipping it.
func (v Visibility) AllowsHoles() bool {
	return v.partition.HasKeys || v.partition.HasTransactions || v.partition.HasGaps
}

// IsSparse reports whether the packs may simply leave out offsets, as they do once compaction has removed records. A read
// must then make up the holes.
func (v Visibility) IsSparse() bool { return v.partition.Through > 0 }

// Version changes whenever records of the partition may have been deleted, erased, compacted or turned into tombstones.
// An append leaves it as it is, and so does the end of a transaction, since no reader has its records before.
// A cache takes it before it reads: a later one could make a value look current that was erased during the read.
func (v Visibility) Version() Version {
	p := v.partition
	version := Version{id: p.ID, floor: p.Floor, firstPin: p.FirstPin, through: p.Through, clean: p.Clean, lastErasure: v.lastErasure, nullsSince: p.Nulls.Since}
	if v.IsSparse() {
		// A pass raises Through at its first swap, and removes further records with each of the others.
		version.files = v.files
	}
	return version
}

// filesVersion changes with each swap that replaces a run. Such a swap writes a new file, or leaves fewer runs.
type filesVersion struct {
	last Number
	runs int
}

// Version is the result of Visibility.Version. Compare two with ==. No partition has the zero value.
type Version struct {
	id, lastErasure, nullsSince uint64
	floor                       record.Position
	firstPin, through, clean    record.Offset
	files                       filesVersion
}
