package catalog

import (
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/record"
)

func (c *Catalog) readLog(v *View, t *Topic, offset record.Offset, maxBytes int, buffer func(int) []byte) (_ []record.Batch, err error) {
	var got []commitlog.RecordBatch
	unlinked := record.Position(offset) < t.split
	if unlinked {
		got, err = c.log.ReadInto(uint64(offset), maxBytes, buffer)
	} else {
		got, err = c.log.ReadChain(t.chain(v), uint64(offset), maxBytes, buffer)
	}
	if err != nil {
		return nil, err
	}
	batches := make([]record.Batch, 0, len(got))
	for _, g := range got {
		b := record.Batch{
			First: record.Offset(g.TopicOffset), Position: record.Position(g.FirstOffset),
			Count: g.Count, Records: g.Records, Timestamp: g.Timestamp,
		}
		if unlinked {
			// From here on, positions are no offsets, and the batches may belong to other topics.
			if g.Topic != 0 {
				break
			}
			b.First = record.Offset(g.FirstOffset)
		}
		batches = append(batches, b)
	}
	return batches, nil
}
