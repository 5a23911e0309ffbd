package catalog

import (
	"errors"
	"math"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// anyTime is earlier than every append time.
const anyTime = math.MinInt64

// point is a record of a topic, or its end.
type point struct {
	offset record.Offset
	bytes  uint64 // how many of the topic's Bytes came before the record's batch
}

// knownFloor remembers the point at a topic's floor, since most calls need it and a pack has it within a chunk.
type knownFloor struct {
	floor record.Position
	point
}

// seek returns the first readable record of t from a position on that was appended at or after a time.
func (rs *Records) seek(t *Topic, position record.Position, since int64) (p point, _ error) {
	err := rs.c.withView(t, func(v *View) (err error) {
		p, err = rs.seekIn(v, t, max(position, t.Floor, v.Lowest), since)
		return err
	})
	return p, err
}

func (rs *Records) seekIn(v *View, t *Topic, position record.Position, since int64) (point, error) {
	if position < min(v.Packed, t.PositionAfter) && (position >= t.split || since != anyTime) {
		runs := v.Runs.Between(position, t.PositionAfter)
		if since == anyTime {
			if k := rs.c.Packs.FirstChunk(runs, t.ID, position); k != nil && k.Position >= position { // a listing then reads no pack
				return point{min(k.First, t.Next), min(k.BytesBefore, t.Bytes)}, nil
			}
		}
		switch b, err := rs.packsOf(t).Find(runs, t.ID, position, since); {
		case err != nil:
			return point{}, err
		case b != nil:
			offset := b.First + record.Offset(max(position, b.Position)-b.Position)
			return point{min(offset, t.Next), min(b.BytesBefore, t.Bytes)}, nil
		}
		position = v.Packed
	}
	if position >= t.PositionAfter {
		return point{t.Next, t.Bytes}, nil
	}
	p, err := rs.seekLog(v, t, position, since)
	if record.Position(rs.c.log.Lowest()) > max(position, v.Packed) { // the log has skipped records that v still expects there
		return point{}, ErrRestoring
	}
	return p, err
}

func (rs *Records) seekLog(v *View, t *Topic, position record.Position, since int64) (point, error) {
	if since != anyTime {
		found, err := rs.c.log.FindTime(since)
		position = max(position, record.Position(found))
		if err != nil || position >= t.PositionAfter {
			return point{t.Next, t.Bytes}, err
		}
	}
	if position < t.split { // estimate: assume that the records from before topics were enabled have equal sizes
		return point{record.Offset(position), uint64(float64(t.splitBytes) * float64(position) / float64(t.split))}, nil
	}
	offset, bytes, err := rs.c.log.SeekChain(t.chainFrom(v, position), uint64(position))
	p := point{record.Offset(offset), bytes}
	if err != nil || since == anyTime || t.Origin.ID == 0 {
		return p, err
	}
	p, err = rs.skipOlderCopies(v, t, p, since)
	if errors.As(err, new(*commitlog.OutOfRangeError)) { // the records have just moved into a pack
		return point{}, ErrRestoring
	}
	return p, err
}

// skipBytes is how much skipOlderCopies reads at once.
const skipBytes = 256 << 10

// skipOlderCopies moves p, which lies in the log, to the first record of t that was appended at or after since. Copied and
// restored records keep their old times. So a record of 9:00 may follow another topic's record of 12:00, and the log's own
// search for 10:00 then stops before it. Packs have the times of each topic, so this reads only the last few minutes of the log.
func (rs *Records) skipOlderCopies(v *View, t *Topic, p point, since int64) (point, error) {
	if p.offset >= t.Next {
		return p, nil
	}
	if first, err := rs.c.log.FindInChain(t.chainAt(v, p.offset), uint64(p.offset)); err != nil || first.Timestamp >= since {
		return p, err
	}
	for p.offset < t.Next {
		batches, err := rs.c.log.ReadChain(t.chainAt(v, p.offset), uint64(p.offset), skipBytes, nil)
		if err != nil {
			return point{}, err
		}
		for _, b := range batches {
			if b.Timestamp >= since {
				return p, nil
			}
			p.offset = t.Gaps().Pass(record.Offset(b.TopicOffset + uint64(b.Count)))
			p.bytes += uint64(len(b.Records))
		}
	}
	return point{t.Next, t.Bytes}, nil
}

// floorOf returns the lowest readable offset of t, which may lie in a hole.
func (rs *Records) floorOf(t *Topic) (point, error) {
	p, err := rs.firstOf(t)
	if err != nil || t.seesPins && t.HasPins() && t.Past != nil {
		return p, err
	}
	var compaction manifest.Compaction
	if t.HasRecords() && t.Floor < rs.c.View().Packed {
		compaction = rs.c.KeysOf(t.ID).Compaction
	}
	p.offset = t.LowestAt(compaction, p.offset)
	return p, nil
}

// firstOf returns the first record of t.
func (rs *Records) firstOf(t *Topic) (point, error) {
	if t.seesPins && t.HasPins() {
		return point{offset: t.Pins.From}, nil
	}
	v := rs.c.View()
	isFloorPacked := t.HasRecords() && v.Lowest <= t.Floor && t.Floor < v.Packed
	if t.known == nil || !isFloorPacked {
		return rs.seek(t, 0, anyTime)
	}
	if known := t.known.Load(); known != nil && known.floor == t.Floor {
		return known.point, nil
	}
	p, err := rs.seek(t, 0, anyTime)
	if err == nil {
		t.known.Store(&knownFloor{t.Floor, p})
	}
	return p, err
}

// Lowest returns the lowest readable offset of t, or t.Next if it has no records.
func (rs *Records) Lowest(t Topic) (record.Offset, error) {
	p, err := rs.floorOf(&t)
	return p.offset, err
}

// OffsetAt returns the lowest readable offset of t that was appended at or after unixNano, or t.Next.
func (rs *Records) OffsetAt(t Topic, unixNano int64) (record.Offset, error) {
	p, err := rs.seek(&t, 0, unixNano)
	return p.offset, err
}

// OffsetFrom returns the lowest readable offset of t whose record is at or after position, or t.Next.
func (rs *Records) OffsetFrom(t Topic, position record.Position) (record.Offset, error) {
	p, err := rs.seek(&t, position, anyTime)
	return p.offset, err
}

// PackedOffset returns the offset of the record at a position, if the packs have it in the named topic. It does not wait for the bucket.
func (rs *Records) PackedOffset(topic string, position record.Position) (offset record.Offset, ok bool) {
	t, err := rs.c.Find(topic)
	if err != nil {
		return 0, false
	}
	err = rs.c.withView(&t, func(v *View) error {
		b, err := rs.c.Packs.With(pack.NoWait).Find(v.Runs.Between(position, position+1), t.ID, position, anyTime)
		ok = b != nil && b.Position <= position
		if ok {
			offset = b.First + record.Offset(position-b.Position)
		}
		return err
	})
	return offset, ok && err == nil
}
