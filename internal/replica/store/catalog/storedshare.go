package catalog

import (
	"math"

	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// StoredShares returns, for each given partition, the stored bytes of its records in the log divided by their size before
// compression. floors has a position for each id, below which its records do not count. A partition without such records
// has the share 1. StoredShares reads the offset index from the lowest floor on.
func (sp *Space) StoredShares(floors map[uint64]record.Position) (map[uint64]float64, error) {
	type sums struct{ stored, decoded uint64 }
	byID := make(map[uint64]sums, len(floors))
	at := record.Position(math.MaxUint64)
	for _, floor := range floors {
		at = min(at, floor)
	}
	var found []commitlog.Applied
	for end := sp.c.NextPosition(); at < end; {
		var err error
		found, err = sp.c.log.Batches(found[:0], uint64(at), 4*scanStep)
		if isOutOfRange(err) {
			return nil, ErrRestoring // those records were packed meanwhile
		} else if err != nil {
			return nil, err
		}
		for i := range found {
			a := &found[i]
			at = record.Position(a.FirstOffset) + record.Position(a.Count)
			if floor, isWanted := floors[a.Link.Topic]; isWanted && at > floor {
				s := byID[a.Link.Topic]
				byID[a.Link.Topic] = sums{s.stored + uint64(a.Len), s.decoded + uint64(a.Size())}
			}
		}
	}
	shares := make(map[uint64]float64, len(floors))
	for id := range floors {
		s := byID[id]
		shares[id] = float64(s.stored+1) / float64(s.decoded+1)
	}
	return shares, nil
}
