package catalog

import (
	"math"

	"github.com/logd-io/logd/internal/wire/record"
)

// OwnLetters tells a topic's dead letters from those of an earlier topic with the same name. A letter has only the offset of its
// record, and no state says where a topic began.
type OwnLetters struct {
	// First is the offset from which all letters are the topic's own.
	First record.Offset
	// CompleteFrom is the offset of the topic from which no record has a letter below First.
	CompleteFrom record.Offset
}

// OwnLettersOf examines dead, the dead-letter topic of t. It may wait for the bucket.
func (rs *Records) OwnLettersOf(t, dead Topic) OwnLetters {
	if isYounger(&dead, &t) {
		return OwnLetters{}
	}
	own, ok := rs.lettersAfterFirstRecord(t, dead)
	if !ok {
		return OwnLetters{First: dead.Next, CompleteFrom: math.MaxUint64}
	}
	return own
}

// isYounger reports whether a was created after b. A mirror creates its copies in another order than their source did.
func isYounger(a, b *Topic) bool {
	if a.Origin.ID != 0 && b.Origin.ID != 0 {
		return a.Origin.ID > b.Origin.ID
	}
	return a.ID > b.ID
}

// lettersAfterFirstRecord uses the order of the log: a letter follows its record, and precedes all records of a later topic.
// A failed read only leaves more letters in doubt.
func (rs *Records) lettersAfterFirstRecord(t, dead Topic) (_ OwnLetters, ok bool) {
	if t.Origin.ID != 0 || dead.Origin.ID != 0 { // a mirror may have copied one topic before the other
		return OwnLetters{}, false
	}
	offset, err := rs.OffsetFrom(t, 0)
	if err != nil || offset >= t.ReadEnd() {
		return OwnLetters{}, false
	}
	batches, err := rs.Read(t, offset, 1, func(n int) []byte { return make([]byte, n) })
	if err != nil || len(batches) == 0 || batches[0].IsHole() {
		return OwnLetters{}, false
	}
	first, err := rs.OffsetFrom(dead, batches[0].Position)
	return OwnLetters{First: first, CompleteFrom: offset}, err == nil
}
