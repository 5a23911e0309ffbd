package catalog

import (
	"errors"

	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/record"
)

// chain returns the description with which the log finds the batches appended to t since topics were enabled.
func (t *Topic) chain() commitlog.Chain {
	c := commitlog.Chain{Topic: t.ID, Next: uint64(t.Next), Bytes: t.Bytes, Floor: uint64(t.Floor)}
	if t.PositionAfter > t.split {
		c.End = uint64(t.PositionAfter)
	}
	return c
}

// Read returns complete batches of t, beginning with the one that contains offset: as many as fit in maxBytes, but at
// least one. The room function provides the memory, as in commitlog.Log.ReadInto. The numbers in a
// *commitlog.OutOfRangeError are offsets of the topic, not positions.
func (c *Catalog) Read(t Topic, offset record.Offset, maxBytes int, room func(int) []byte) ([]record.Batch, error) {
	var got []commitlog.RecordBatch
	var err error
	unlinked := record.Position(offset) < t.split
	switch {
	case offset >= t.Next, unlinked && record.Position(offset) < t.Floor:
		return nil, c.OutOfRange(t, offset)
	case unlinked:
		got, err = c.log.ReadInto(uint64(offset), maxBytes, room)
	default:
		got, err = c.log.ReadChain(t.chain(), uint64(offset), maxBytes, room)
	}
	switch {
	case err == nil:
	case record.Position(c.log.Visible()) < t.Position:
		return nil, ErrRestoring
	case errors.As(err, new(*commitlog.OutOfRangeError)):
		return nil, c.OutOfRange(t, offset)
	default:
		return nil, err
	}
	batches := make([]record.Batch, 0, len(got))
	for _, g := range got {
		b := record.Batch{
			First: record.Offset(g.TopicOffset), Position: record.Position(g.FirstOffset),
			Count: g.Count, Records: g.Records, Timestamp: g.Timestamp,
		}
		if unlinked {
			if g.Topic != 0 {
				break
			}
			b.First = record.Offset(g.FirstOffset)
		}
		batches = append(batches, b)
	}
	return batches, nil
}

// OutOfRange returns the *commitlog.OutOfRangeError for an offset outside t. If [Catalog.Lowest] fails, it returns
// that error instead.
func (c *Catalog) OutOfRange(t Topic, offset record.Offset) error {
	lowest, err := c.Lowest(t)
	if err != nil {
		return err
	}
	return &commitlog.OutOfRangeError{Offset: uint64(offset), Lowest: uint64(lowest), Next: uint64(t.Next)}
}

// seek returns the offset of the first readable record of t from position on, or t.Next, and how many of
// t.Bytes came before it.
func (c *Catalog) seek(t *Topic, position record.Position) (record.Offset, uint64, error) {
	position = max(position, t.Floor, record.Position(c.log.Lowest()))
	switch {
	case position >= t.PositionAfter:
		return t.Next, t.Bytes, nil
	case position < t.split: // estimate: assume that the records from before topics were enabled have equal sizes
		return record.Offset(position), uint64(float64(t.splitBytes) * float64(position) / float64(t.split)), nil
	}
	offset, bytes, err := c.log.SeekChain(t.chain(), uint64(position))
	if err != nil && record.Position(c.log.Visible()) < t.Position {
		err = ErrRestoring
	}
	return record.Offset(offset), bytes, err
}

// Lowest returns the lowest readable offset of t, or t.Next if it has no records.
func (c *Catalog) Lowest(t Topic) (record.Offset, error) {
	return c.OffsetFrom(t, 0)
}

// OffsetAt returns the lowest readable offset of t that was appended at or after unixNano, or t.Next.
func (c *Catalog) OffsetAt(t Topic, unixNano int64) (record.Offset, error) {
	position, err := c.log.FindTime(unixNano)
	if err != nil {
		return 0, err
	}
	return c.OffsetFrom(t, record.Position(position))
}

// NextPosition returns the position below which this node's records are readable. It takes no lock.
func (c *Catalog) NextPosition() record.Position { return record.Position(c.log.Visible()) }

// OffsetFrom returns the lowest readable offset of t whose record is at or after position, or t.Next.
func (c *Catalog) OffsetFrom(t Topic, position record.Position) (record.Offset, error) {
	offset, _, err := c.seek(&t, position)
	return offset, err
}
