package catalog

import (
	"cmp"
	"time"

	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// Extent is how much a topic keeps.
type Extent struct {
	Lowest record.Offset
	Bytes  uint64 // the size of its readable records; an estimate for those from before topics were enabled, and after compaction
	Stored uint64 // what they take on disk, as of about a second ago
	Held   uint64 // equals Stored
}

// Extent returns how much t keeps. Its Lowest is that of EstimateLowest. With an error it returns a rougher estimate.
func (sp *Space) Extent(t Topic) (Extent, error) {
	floor, err := sp.c.Records.estimateFloor(t)
	if err != nil && t.known != nil {
		floor = cmp.Or(t.known.Load(), new(knownFloor)).point
	}
	if floor.offset >= t.Next && !t.HasPins() {
		return Extent{Lowest: t.Next}, err
	}
	bytes := t.Bytes - min(max(floor.bytes, sp.measured.Load().topics[t.ID].removed), t.Bytes)
	if size := uint64(t.Config.RetainSize); size > 0 && bytes > size && t.Floor > 0 {
		// The estimate counts all of the batch in which the floor lies, so a topic at its size would seem to exceed that.
		if exact, err := sp.BytesFrom(t.with(pack.NoRequest), t.Floor); err == nil {
			bytes = min(bytes, exact)
		}
	}
	stored := sp.stored(&t, bytes)
	return Extent{Lowest: floor.offset, Bytes: bytes, Stored: stored, Held: stored}, err
}

// Floors groups the topics that have records by their retention age, and returns the lowest floor of each group. The
// result always includes the age 0, which stands for topics that follow the cluster's retention.
func (c *Catalog) Floors() map[time.Duration]record.Position {
	c.mu.RLock()
	defer c.mu.RUnlock()
	floors := map[time.Duration]record.Position{0: c.staged}
	for k := range c.floors.Lowest {
		if k.Age >= 0 {
			floors[k.Age] = k.Floor
		}
	}
	return floors
}

// AppendedBefore returns when the last record below a position was appended, in any topic, in unix ns. For a packed record
// the time is rounded up. exists is false if all records below the position are deleted. It never reads the bucket.
func (rs *Records) AppendedBefore(position record.Position) (unixNano int64, exists bool, _ error) {
	v := rs.c.View()
	if position <= v.Lowest {
		return 0, false, nil
	}
	if position <= v.Packed {
		return rs.c.Packs.LastTime(v.Runs, v.Lowest, position)
	}
	b, err := rs.c.log.BatchAt(uint64(position - 1))
	return b.Timestamp, err == nil, err
}
