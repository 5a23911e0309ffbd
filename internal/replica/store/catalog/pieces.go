package catalog

import (
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// PieceOffset returns the first offset of count records that a topic got at a position, and that have left the log. The result
// is exact while the packs have one of them. Otherwise it begins the last count offsets of the gap that they are in, so it never
// names another stored record. PieceOffset does not wait for the bucket.
func (rs *Records) PieceOffset(topic string, at record.Position, count record.Offset) (_ record.Offset, ok bool) {
	t, err := rs.c.Find(topic)
	if err != nil {
		return 0, false
	}
	t = t.NoWait()
	t.Floor = 0 // unfinished jobs are stored below it
	end := at + record.Position(count)
	var next record.Offset // after the piece
	err = rs.c.withView(&t, func(v *View) error {
		b, err := rs.c.Packs.With(pack.NoWait).Find(v.Runs.Between(at, end), t.ID, at, anyTime)
		if err != nil {
			return err
		}
		if b != nil && b.Position < end {
			next = b.First + record.Offset(end-b.Position)
			return nil
		}
		p, err := rs.seekIn(v, &t, max(end, v.Lowest), anyTime)
		next = p.offset
		return err
	})
	if err != nil || next < count { // a new topic may have the name
		return 0, false
	}
	return next - count, true
}
