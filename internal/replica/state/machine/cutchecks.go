package machine

import (
	"iter"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file applies the leader's checks of cuts, from format 5 on. catalog/cutcheck.go makes them.

// CutStamp takes all partitions of a topic, and returns a positive number that rises whenever an entry.CutCheck may have become
// wrong.
//
// For example, a key has a value in partition 0, and tombstones in 1 and 2. Either tombstone may go, since the other stays.
// But if both cuts were checked at the same moment, and both applied, the key would come back unnoticed.
//
// Appends leave the stamp alone: a new record is later than all that a cut deletes, so it can only make a doubt needless.
// So does the floor of an age, which takes an older value together with the record that hides it.
func CutStamp(partitions iter.Seq[*Topic]) uint64 {
	stamp := uint64(1)
	for t := range partitions {
		// When Nulls.Since rises, a record that the check took for a value may have become a tombstone.
		stamp += uint64(t.Keys.Partition.checkedEnd) + t.Keys.Nulls.Since
	}
	return stamp
}

// holds reports whether a check, which may be nil, is still right.
func (s *topics) holds(check *entry.CutCheck) bool {
	if check == nil || check.Stamp == 0 {
		return true
	}
	first := s.byID.Get(check.Topic)
	return first != nil && check.Stamp == CutStamp(slices.Values(s.rowsOf(first.Name)))
}

// acceptCheck precedes the rise of t's floor by an entry with that check, which may be nil. t is a row from Edit.
func (s *topics) acceptCheck(check *entry.CutCheck, t *Topic, floor record.Position) {
	if check != nil {
		t.noteCheckedCut(floor)
		s.raiseDoubts(check)
	}
}

// noteCheckedCut precedes a rise of the floor, and keeps noteCut from making all older values doubtful.
func (t *Topic) noteCheckedCut(floor record.Position) {
	if end := min(floor, t.PositionAfter); end > t.Floor {
		t.Keys.Partition.checkedEnd = max(t.Keys.Partition.checkedEnd, end)
	}
}

func (s *topics) raiseDoubts(check *entry.CutCheck) {
	for _, d := range check.Doubts {
		if s.byID.Get(d.Partition) == nil {
			continue
		}
		// A salvage may have lost the newest records. The records that then get their offsets are in no doubt.
		t := s.byID.Edit(d.Partition)
		t.Keys.doubt(entry.DoubtSet{Before: min(d.DoubtfulBefore, t.Next), Only: d.DoubtfulOnly}, d.IsExact)
		t.Keys.revive(entry.DoubtSet{Before: min(d.RevivedBefore, t.Next), Only: d.RevivedOnly})
	}
}

// revive notes values that may have lost their tombstones. Those are doubtful too.
func (k *Keys) revive(added entry.DoubtSet) {
	all := k.Partition.Revived().Union(added)
	k.Partition.RevivedBefore = all.Before
	k.Partition.revivedOnly = all.Only
	k.doubt(all, false)
}

// inheritDoubts gives a copy the doubts of its source. A topic without keys takes them too, since it may get keys later.
func (t *Topic) inheritDoubts(source entry.SourceKeys) {
	t.Keys.doubtBefore(source.DoubtfulBefore)
	t.Keys.revive(entry.DoubtSet{Before: source.RevivedBefore})
}

// acceptChecks precedes the cuts of an entry, and returns those that may apply. A check covers all cuts of its topic together:
// it raises no doubt about a value that another of them deletes. So either all of them apply, or none.
func (s *topics) acceptChecks(cuts []entry.Cut, checks []entry.CutCheck) (accepted []entry.Cut) {
	if checks == nil {
		return cuts
	}
	firstOf := func(c *entry.Cut) uint64 {
		if t := s.byID.Get(c.Topic); t != nil {
			return s.ids[record.BaseTopic(t.Name)]
		}
		return 0
	}
	applies := make(map[uint64]bool, len(checks)) // by the id of partition 0; it has only the checked topics
	for i := range checks {
		applies[checks[i].Topic] = s.holds(&checks[i])
	}
	for i := range cuts {
		if first := firstOf(&cuts[i]); applies[first] && !s.canCut(&cuts[i]) {
			applies[first] = false
		}
	}
	for i := range checks {
		if applies[checks[i].Topic] {
			s.raiseDoubts(&checks[i])
		}
	}
	for _, c := range cuts {
		switch isAccepted, isChecked := applies[firstOf(&c)]; {
		case !isChecked:
			accepted = append(accepted, c)
		case isAccepted:
			s.byID.Edit(c.Topic).noteCheckedCut(c.Floor)
			accepted = append(accepted, c)
		}
	}
	return accepted
}
