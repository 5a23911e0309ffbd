package catalog

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file finds out which values a cut makes doubtful (K4, K5). It reads the index, and no records.

const (
	// IndexPatience is how long a cut should wait for an unreadable index. The leader replaces a lost key file within that
	// time. A longer wait would let a topic outgrow its size.
	IndexPatience = 3 * time.Second

	// A check looks up at most maxCutKeys keys. It needs each in every partition, so with more than ten of those,
	// maxCutLookups is the lower limit.
	maxCutKeys    = 100_000
	maxCutLookups = 1_000_000

	// The affected partitions share maxCheckRanges, which keeps an entry small.
	maxCheckRanges = 4096

	// A lookup also fails if packing moves the records meanwhile, so a check tries that often even if its time is up.
	minCutAttempts = 3
	cutRetryPause  = 100 * time.Millisecond
)

// CheckCuts returns the check for an entry that raises floors in the topic with a bare name. floors has the new ones, by the ids
// of their partitions. None may lie beyond NextPosition, since the check cannot know later records.
//
// The result is nil unless the topic has keys and partitions. If the index stays unreadable until
// the given time, the check assumes that every key is affected.
func (ks *Keys) CheckCuts(ctx context.Context, base string, floors map[uint64]record.Position, until time.Time) (*entry.CutCheck, error) {
	first, err := ks.c.Find(base)
	if errors.Is(err, ErrNotFound) {
		return nil, nil // the state machine refuses the cut
	}
	if err != nil || !first.HasPartitionedKeys() {
		return nil, err
	}
	for attempt := 1; ; attempt++ {
		isLate := !time.Now().Before(until)
		check, err := ks.tryCutCheck(ctx, first.ID, floors, isLate && attempt >= minCutAttempts)
		switch {
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case errors.Is(err, ErrNotFound):
			return nil, nil
		case err == nil, isLate && attempt >= minCutAttempts:
			return check, err
		case !isLate:
			_ = wait.Sleep(ctx, cutRetryPause) // the next attempt notices the end of ctx
		}
	}
}

// tryCutCheck makes one attempt. The last one does without an index that it cannot read.
func (ks *Keys) tryCutCheck(ctx context.Context, id uint64, floors map[uint64]record.Position, isLast bool) (*entry.CutCheck, error) {
	k, err := ks.wholeKeysOf(id)
	if err != nil {
		return nil, err
	}
	k.keyBuffers = new(keyBuffers)
	s := newCutSearch(&k, floors)
	if len(s.exposed) == 0 { // other cuts cannot change that, so the check needs no stamp
		return &entry.CutCheck{Topic: id}, nil
	}
	if err := s.lookUp(ctx); err != nil && !isLast {
		return nil, err
	} else if err != nil {
		s.assumeOutdated()
		s.assumeRevived()
	}
	return s.result(), nil
}

// keySpan is the records of one partition at the positions [from, to).
type keySpan struct {
	*topicKeys
	from, to record.Position
}

// cutSearch is the check of some cuts in one topic, at one moment.
type cutSearch struct {
	partitions []*topicKeys               // those that have records
	floors     map[uint64]record.Position // by id: the floors after the cuts
	lost       []keySpan                  // what the cuts delete
	exposed    []keySpan                  // what stays, and may have a later record of its key among the lost ones
	overlapEnd record.Position

	check             entry.CutCheck
	doubtful, revived map[uint64]foundDoubt // by id
	needed            Tombstones            // those that the leader should append again
}

// foundDoubt is the values of one partition that a search has found to be in doubt.
type foundDoubt struct {
	offsets   []record.Offset
	allBefore record.Offset
}

func newCutSearch(k *topicKeys, floors map[uint64]record.Position) *cutSearch {
	s := &cutSearch{floors: make(map[uint64]record.Position), doubtful: make(map[uint64]foundDoubt), revived: make(map[uint64]foundDoubt)}
	s.needed = make(Tombstones)
	var all []*machine.Topic
	for i := range k.whole.partitions {
		p := k.partition(i)
		all = append(all, &p.Topic.Topic)
		if !p.HasRecords() {
			continue
		}
		s.partitions = append(s.partitions, p)
		floor := max(p.Floor, min(floors[p.ID], p.PositionAfter))
		s.floors[p.ID] = floor
		if floor > p.Floor {
			s.lost = append(s.lost, keySpan{p, p.Floor, floor})
		}
	}
	s.check = entry.CutCheck{Topic: k.ID, Stamp: machine.CutStamp(slices.Values(all))}
	s.overlapEnd = machine.OverlapOf(slices.Values(all)).End
	s.exposed = s.exposedBy(s.lost)
	return s
}

// exposedBy returns the records that stay, are older than some lost ones, and may share their keys with other partitions.
func (s *cutSearch) exposedBy(lost []keySpan) (exposed []keySpan) {
	var end record.Position
	for _, span := range lost {
		end = max(end, min(span.to, s.overlapEnd))
	}
	for _, p := range s.partitions {
		if from, to := s.floors[p.ID], min(end, p.PositionAfter); from < to {
			exposed = append(exposed, keySpan{p, from, to})
		}
	}
	return exposed
}

// lookUp judges each key that may be affected. Such a key is among both the lost and the exposed records, so it is enough that
// one of the two has few keys.
func (s *cutSearch) lookUp(ctx context.Context) error {
	for _, spans := range [][]keySpan{s.lost, s.exposed} {
		if isDone, err := s.judgeAll(ctx, spans, false, s.judge); isDone || err != nil {
			return err
		}
	}
	// There may be far fewer tombstones, and the leader must know those to append them again.
	s.assumeOutdated()
	isDone, err := s.judgeAll(ctx, s.lost, true, s.judge)
	if !isDone && err == nil {
		s.assumeRevived()
	}
	return err
}

// judgeAll judges the keys of some records. If they exceed the limit, it judges none, and returns false.
func (s *cutSearch) judgeAll(ctx context.Context, spans []keySpan, onlyDeletions bool, judge func(record.KeyHash) error) (isDone bool, _ error) {
	limit := min(maxCutKeys, maxCutLookups/len(s.partitions))
	keys := keySet{hashes: make(map[record.KeyHash]struct{}), limit: limit, onlyDeletions: onlyDeletions}
	for _, span := range spans {
		if err := keys.addSpan(ctx, span); err != nil || keys.isFull() {
			return false, err
		}
	}
	// In the order of the key files, neighbours share the blocks that a lookup reads.
	for _, hash := range slices.SortedFunc(maps.Keys(keys.hashes), func(a, b record.KeyHash) int { return cmp.Compare(a[0], b[0]) }) {
		if err := cmp.Or(ctx.Err(), judge(hash)); err != nil {
			return false, err
		}
	}
	return true, nil
}

// judge raises doubts if the cuts delete a key's newest record. They then cover the key's last value in each other partition,
// unless a tombstone that stays follows that value.
func (s *cutSearch) judge(hash record.KeyHash) error {
	var newest pack.KeyRow
	var isDeleted bool
	var values, open []pack.KeyRow
	var tombstoneEnd record.Position
	for _, p := range s.partitions {
		r, ok, err := p.last(hash, p.runs(), false)
		behind, behindErr := p.rowsFromStable(hash)
		if err := cmp.Or(err, behindErr); err != nil {
			return err
		}
		// An open value may become its partition's last one. But it replaces nothing yet, since it may be aborted.
		open = append(open, slices.DeleteFunc(behind, func(r pack.KeyRow) bool { return r.IsTombstone || !p.isOpen(&r) })...)
		if !ok {
			continue
		}
		if r.Position >= newest.Position {
			newest = r
			isDeleted = p.mayDelete(&r)
		}
		switch {
		case r.Position < s.floors[p.ID]:
		case r.IsTombstone:
			tombstoneEnd = max(tombstoneEnd, r.Position+1)
		default:
			values = append(values, r)
		}
	}
	if newest.Position >= s.floors[newest.Topic] {
		return nil
	}
	isNeeded := false
	for _, r := range slices.Concat(values, open) {
		if r.Position < tombstoneEnd || r.Position > newest.Position {
			continue
		}
		doubtAt(s.doubtful, &r)
		if isDeleted {
			doubtAt(s.revived, &r)
			isNeeded = true
		}
	}
	if isNeeded {
		s.needed[newest.Topic] = append(s.needed[newest.Topic], newest.Offset)
	}
	return nil
}

// mayDelete reports whether a key may be deleted if r is its newest record. That includes a value at which readers stop because
// its tombstone is lost: once it goes too, they must stop at the key's older values instead.
func (k *topicKeys) mayDelete(r *pack.KeyRow) bool {
	return r.IsTombstone || k.Keys.Partition.Revived().Has(r.Offset)
}

func doubtAt(found map[uint64]foundDoubt, r *pack.KeyRow) {
	d := found[r.Topic]
	d.offsets = append(d.offsets, r.Offset)
	found[r.Topic] = d
}

func doubtAll(found map[uint64]foundDoubt, span keySpan) {
	d := found[span.ID]
	d.allBefore = max(d.allBefore, span.c.Records.offsetAtMost(span.Topic, span.to))
	found[span.ID] = d
}

// assumeOutdated makes all exposed records doubtful.
func (s *cutSearch) assumeOutdated() {
	for _, span := range s.exposed {
		doubtAll(s.doubtful, span)
	}
}

// assumeRevived assumes a tombstone for every key in each partition that may lose any.
func (s *cutSearch) assumeRevived() {
	withDeletions := slices.DeleteFunc(slices.Clone(s.lost), func(span keySpan) bool {
		return max(span.Keys.TombstoneEnd, span.Keys.Partition.RevivedBefore) <= span.lowestOrZero()
	})
	for _, span := range s.exposedBy(withDeletions) {
		doubtAll(s.doubtful, span)
		doubtAll(s.revived, span)
	}
}

func (s *cutSearch) result() *entry.CutCheck {
	check := s.check
	maxRanges := min(maxCheckRanges/max(len(s.doubtful), len(s.revived), 1), entry.MaxDoubtRanges)
	for _, p := range s.partitions {
		doubtful := s.doubtful[p.ID].in(p, maxRanges)
		revived := s.revived[p.ID].in(p, maxRanges)
		knownDoubtful := p.Keys.Partition.Doubtful()
		knownRevived := p.Keys.Partition.Revived()
		if knownDoubtful.Union(doubtful) != knownDoubtful || knownRevived.Union(revived) != knownRevived {
			check.Doubts = append(check.Doubts, entry.Doubts{
				Partition: p.ID, DoubtfulBefore: doubtful.Before, DoubtfulOnly: doubtful.Only, RevivedBefore: revived.Before, RevivedOnly: revived.Only,
				IsExact: s.doubtful[p.ID].allBefore == 0 && doubtful.RangeCount() < maxRanges,
			})
		}
	}
	return &check
}

// in returns d as a doubt of its partition. That includes the offsets which are deleted by now, so that the ranges of earlier
// cuts there become one, and make room.
func (d foundDoubt) in(p *topicKeys, maxRanges int) entry.DoubtSet {
	if len(d.offsets) == 0 {
		return entry.DoubtSet{Before: d.allBefore}
	}
	return entry.DoubtAt(d.offsets, max(d.allBefore, p.lowestOrZero()), maxRanges)
}

// lowestOrZero returns the partition's lowest offset, or 0 if only the bucket could tell it.
func (k *topicKeys) lowestOrZero() record.Offset {
	lowest, err := k.c.Records.Lowest(k.with(pack.NoRequest))
	if err != nil {
		return 0
	}
	return lowest
}

// offsetAtMost is OffsetFrom for a caller that must go on without a pack or the bucket. The result is then too high.
func (rs *Records) offsetAtMost(t Topic, position record.Position) record.Offset {
	offset, err := rs.OffsetFrom(t.with(pack.NoRequest), position)
	if err == nil {
		return offset
	}
	if chunk := evictedChunk(err); chunk != nil {
		return min(chunk.Next, t.Next)
	}
	return t.Next
}

// keySet collects the keys of records from the index, until they exceed a limit.
type keySet struct {
	hashes        map[record.KeyHash]struct{}
	limit         int
	onlyDeletions bool // it takes only the records for which mayDelete holds
}

func (x *keySet) isFull() bool { return len(x.hashes) > x.limit }

func (x *keySet) add(span keySpan, r *pack.KeyRow) {
	isInSpan := span.from <= r.Position && r.Position < span.to
	if isInSpan && (!x.onlyDeletions || span.mayDelete(r)) {
		x.hashes[r.Hash] = struct{}{}
	}
}

func (x *keySet) addSpan(ctx context.Context, span keySpan) error {
	runs := span.view.Runs.Between(span.from, span.to)
	for i := 0; i < len(runs) && !x.isFull(); i++ {
		if err := cmp.Or(ctx.Err(), span.open(&runs[i])); err != nil {
			return err
		}
		for _, isTombstone := range []bool{false, true} {
			r := span.file.Seek(pack.KeyID{Topic: span.ID, IsTombstone: isTombstone}, 0)
			for ; r != nil && r.Topic == span.ID && r.IsTombstone == isTombstone && !x.isFull(); r = span.file.Next() {
				row := *r
				// An older key file lists the null values that have become tombstones since as values.
				row.IsTombstone = row.IsTombstone || span.Keys.Nulls.Outdates(runs[i].Index.Planned, row.Offset)
				x.add(span, &row)
			}
		}
		if span.file.Err != nil {
			return span.file.Err
		}
	}
	if span.to <= span.logFloor() || span.tail == nil {
		return nil
	}
	return x.addUnpacked(span)
}

func (x *keySet) addUnpacked(span keySpan) error {
	if err := span.extend(); err != nil {
		return err
	}
	tail := span.tail
	tail.mu.RLock()
	defer tail.mu.RUnlock()
	if tail.from > span.logFloor() { // a newer view has trimmed it
		return ErrRestoring
	}
	for hash, i := range tail.newest {
		// Only a key's last record in the span can be its newest.
		for i > 0 && tail.rows[i-1].position >= span.to {
			i = tail.rows[i-1].previous
		}
		if i > 0 && !x.isFull() {
			r := &tail.rows[i-1]
			x.add(span, &pack.KeyRow{KeyID: pack.KeyID{Hash: hash, IsTombstone: r.isTombstone}, Offset: r.offset, Position: r.position})
		}
	}
	return nil
}
