package catalog

import (
	"cmp"
	"math"
	"time"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/machine"
)

// Extent is how much a topic keeps.
type Extent struct {
	Lowest record.Offset
	Bytes  uint64 // the size of its readable records; an estimate for those from before topics were enabled, and after compaction
	Stored uint64 // what they take on disk, as of about a second ago; Bytes before format 3
	// Held is Stored. Before format 3 it is the full segments that those records keep this node from removing, and at least Bytes.
	Held uint64
}

// Extent returns how much t keeps. Its Lowest is that of EstimateLowest. With an error it returns a rougher estimate.
func (c *Catalog) Extent(t Topic) (Extent, error) {
	floor, err := c.estimateFloor(t)
	if err != nil && t.known != nil {
		floor = cmp.Or(t.known.Load(), new(knownFloor)).place
	}
	if floor.offset >= t.Next && !t.HasPins() {
		return Extent{Lowest: t.Next}, err
	}
	bytes := t.Bytes - min(max(floor.bytes, c.space.Load().topics[t.ID].removed), t.Bytes)
	if c.Format() >= entry.FormatTables {
		stored := c.stored(&t, bytes)
		return Extent{Lowest: floor.offset, Bytes: bytes, Stored: stored, Held: stored}, err
	}
	if err != nil {
		return Extent{}, err
	}
	held := c.log.BytesBelow(math.MaxUint64) - c.log.BytesBelow(max(uint64(t.Floor), c.log.Lowest()))
	return Extent{Lowest: floor.offset, Bytes: bytes, Stored: bytes, Held: max(uint64(max(held, 0)), bytes)}, nil
}

// Holder returns the topic that holds most disk space. Before format 3 that is the one with the lowest floor, and then with
// the highest retention age. There is none until topics are enabled, and while no topic has records.
func (c *Catalog) Holder() (Topic, bool) {
	if c.Format() >= entry.FormatTables {
		return c.largest()
	}
	return c.holder(0)
}

// AgedHolder is Holder among the topics that have a retention age of their own. From format 3 on there is none, since
// no topic keeps the records of another on disk.
func (c *Catalog) AgedHolder() (Topic, bool) {
	if c.Format() >= entry.FormatTables {
		return Topic{}, false
	}
	return c.holder(1)
}

func (c *Catalog) holder(minAge time.Duration) (Topic, bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	lowest := machine.FloorKey{Floor: math.MaxUint64}
	for k := range c.floors.Lowest {
		if k.Age >= minAge && k.Floor <= lowest.Floor {
			lowest = k
		}
	}
	t, err := c.findID(lowest.ID)
	return t, err == nil
}

// Floors groups the topics that have records by their retention age, and returns the lowest floor of each group. The
// result always includes the age 0, which stands for topics that follow the cluster's retention.
func (c *Catalog) Floors() map[time.Duration]record.Position {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if !c.enabled.Load() {
		return map[time.Duration]record.Position{0: c.View().Lowest}
	}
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
func (c *Catalog) AppendedBefore(position record.Position) (unixNano int64, exists bool, _ error) {
	v := c.View()
	if position <= v.Lowest {
		return 0, false, nil
	}
	if position <= v.Packed {
		return c.Packs.LastTime(v.Runs, v.Lowest, position)
	}
	b, err := c.log.BatchAt(uint64(position - 1))
	return b.Timestamp, err == nil, err
}
