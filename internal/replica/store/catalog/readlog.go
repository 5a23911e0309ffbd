package catalog

import (
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// readLog returns batches of t from the log, decoded, beginning with the one that contains offset. It applies no visibility.
func (rs *Records) readLog(v *View, t *Topic, offset record.Offset, maxBytes int, buffer func(int) []byte) ([]record.Batch, error) {
	if gap, ok := t.gapAt(offset); ok {
		return []record.Batch{gap}, nil
	}
	got, err := rs.readChain(t.chainAt(v, offset), t, offset, maxBytes, buffer)
	if err != nil {
		return nil, err
	}
	batches := make([]record.Batch, len(got))
	for i := range got {
		batches[i] = recordBatchOf(&got[i])
	}
	return batches, nil
}

// storedBatch is a batch as the log holds it.
type storedBatch struct {
	record.Batch        // it has no Records if Frame is set, and is no hole then
	Frame        []byte // nil unless it is compressed
	Size         int    // of the decoded records
}

// readLogAsStored is like readLog, but leaves frames undecoded. After the first batch, the stored bytes fit in maxStored, and
// the decoded ones in maxBytes.
func (rs *Records) readLogAsStored(v *View, t *Topic, offset record.Offset, maxStored, maxBytes int, buffer func(int) []byte) ([]storedBatch, error) {
	chain := t.chainAt(v, offset)
	chain.MaxStored = max(maxStored, 1)
	got, err := rs.readChain(chain, t, offset, maxBytes, buffer)
	if err != nil {
		return nil, err
	}
	batches := make([]storedBatch, len(got))
	for i := range got {
		g := &got[i]
		batches[i] = storedBatch{Batch: recordBatchOf(g), Frame: g.Frame, Size: max(len(g.Records), int(g.Decoded))}
	}
	return batches, nil
}

// readChain is Log.ReadChain, but also finds the records of t from before topics were enabled.
func (rs *Records) readChain(chain commitlog.Chain, t *Topic, offset record.Offset, maxBytes int, buffer func(int) []byte) ([]commitlog.RecordBatch, error) {
	if record.Position(offset) >= t.split {
		return rs.c.log.ReadChain(chain, uint64(offset), maxBytes, buffer)
	}
	if chain.MaxStored > 0 { // such records are never compressed
		maxBytes = min(maxBytes, chain.MaxStored)
	}
	got, err := rs.c.log.ReadInto(uint64(offset), maxBytes, buffer)
	for i := range got {
		// From here on, positions are no offsets, and the batches may belong to other topics.
		if got[i].Topic != 0 {
			return got[:i], err
		}
		got[i].TopicOffset = got[i].FirstOffset
	}
	return got, err
}

func recordBatchOf(g *commitlog.RecordBatch) record.Batch {
	return record.Batch{
		First: record.Offset(g.TopicOffset), Position: record.Position(g.FirstOffset),
		Count: g.Count, Records: g.Records, Timestamp: g.Timestamp,
	}
}
