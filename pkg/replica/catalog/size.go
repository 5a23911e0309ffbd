package catalog

import (
	"cmp"
	"sort"

	"github.com/logd-io/logd/pkg/record"
)

// BytesFrom returns the size of t's readable records from a position on, before compression. It counts whole batches.
func (c *Catalog) BytesFrom(t Topic, position record.Position) (_ uint64, err error) {
	var p place
	if position <= t.Floor {
		p, err = c.floorOf(&t)
	} else {
		p, err = c.seek(&t, position, anyTime)
	}
	if err != nil {
		return 0, err
	}
	return t.Bytes - p.bytes, nil
}

// FloorWithin returns the lowest floor that leaves at most that many bytes of t, as BytesFrom counts them. With an error
// the floor may be too low, but never too high.
func (c *Catalog) FloorWithin(t Topic, bytes uint64) (_ record.Position, failed error) {
	if n, err := c.BytesFrom(t, t.Floor); !t.HasRecords() || err == nil && n <= bytes {
		return t.Floor, nil
	}
	above := sort.Search(int(t.PositionAfter-t.Floor), func(i int) bool {
		n, err := c.BytesFrom(t, t.Floor+record.Position(i))
		failed = cmp.Or(failed, err)
		return n <= bytes
	})
	return t.Floor + record.Position(above), failed
}
