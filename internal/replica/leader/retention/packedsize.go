package retention

import (
	"fmt"
	"math"

	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// Kafka's retention.bytes counts batches as their producers have compressed them. The log stores those decompressed, so such a
// size counts only what the packs store. For example, 60 GB of JSON that packs to 3 GB all stay under a limit of 10 GB.
//
// The rule only lowers the floor that the size would give before compression. So all that holds for a native size still holds.

// packedLimit is how far retention.bytes lets the floor of a partition rise.
type packedLimit struct {
	floor       record.Position
	awaitsFlush bool // the floor may rise further once the log is packed, which no entry of the topic announces
	needsFlush  bool // the records in the log alone exceed the size, and would otherwise never count if their age is short
}

// countsPacked reports whether the size of t is a retention.bytes. In doubt it is, since that keeps more.
func countsPacked(c *catalog.Catalog, t *catalog.Topic) bool {
	settings, err := c.KafkaSettingsOf(t)
	return err != nil || settings.CountsPacked()
}

func limitByPacks(c *catalog.Catalog, t *catalog.Topic) (packedLimit, error) {
	v := c.View()
	size := t.Config.RetainSize
	// This estimate counts the log in full. It saves most partitions a walk through their runs.
	if extent, _ := c.Space.Extent(*t); extent.Stored <= uint64(size) {
		return packedLimit{floor: t.Floor}, nil
	}
	floor, _ := packedFloorWithin(c, v, t, t.Floor, size)
	inLog, err := c.Space.BytesFrom(*t, v.Packed)
	return packedLimit{floor: floor, awaitsFlush: t.PositionAfter > v.Packed, needsFlush: inLog > uint64(size)}, err
}

// packedFloorWithin is pack.Store.FloorWithin for the committed records of t.
func packedFloorWithin(c *catalog.Catalog, v *catalog.View, t *catalog.Topic, floor record.Position, bytes int64) (_ record.Position, kept int64) {
	floors, kept := c.Packs.FloorsWithin(v.Runs, []pack.Floor{{Topic: t.ID, Position: floor, Uncounted: t.Uncounted(v)}}, bytes)
	return floors[0].Position, kept
}

// checkPackedSize returns nil if the packs keep the topic's retention.bytes above a floor. The size has record.MaxKafkaBatch more,
// which exceeds any chunk.
func checkPackedSize(c *catalog.Catalog, t *catalog.Topic, floor record.Position) error {
	_, kept := packedFloorWithin(c, c.View(), t, floor, math.MaxInt64)
	if kept >= t.Config.RetainSize-record.MaxKafkaBatch {
		return nil
	}
	return &withinSizeError{what: fmt.Sprintf("the packs of topic %q", t.Name), bytes: uint64(kept), limit: uint64(t.Config.RetainSize)}
}

// applyPackedSize cuts t by its retention.bytes. It reports whether the next plan must visit t even if that does not change.
func (x *planning) applyPackedSize(t *catalog.Topic) (isUnsettled bool) {
	limit, err := limitByPacks(x.Catalog, t)
	x.note(err)
	if limit.needsFlush {
		x.flushTo = max(x.flushTo, t.PositionAfter)
	}
	if limit.floor <= t.Floor {
		return limit.awaitsFlush
	}
	to := min(limit.floor, x.floorForSize(t))
	if to > t.Floor && x.passes(checkTopicSize(x.Catalog, *t, to)) && x.passes(checkPackedSize(x.Catalog, t, to)) {
		x.cut(t, to)
	}
	return true
}

// sparePacked lowers an offset to which a size would raise the floor of t, if that size is a retention.bytes.
func (e *Enforcer) sparePacked(t catalog.Topic, offset record.Offset) (record.Offset, error) {
	c := e.cfg.Catalog
	if t.Config.RetainSize == 0 || !countsPacked(c, &t) {
		return offset, nil
	}
	limit, err := limitByPacks(c, &t)
	if err != nil {
		return 0, err
	}
	if limit.needsFlush {
		e.cfg.FlushTo(t.PositionAfter)
	}
	lowest, err := c.Records.Lowest(t)
	if err != nil || limit.floor <= t.Floor {
		return min(offset, lowest), err
	}
	highest, err := c.Records.OffsetFrom(t, limit.floor)
	return min(offset, highest), err
}
