package server

import (
	"fmt"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
)

// recordBytes returns the bytes of the batches' records.
func recordBytes(batches []record.Batch) (n int) {
	for _, b := range batches {
		n += len(b.Records)
	}
	return n
}

// read returns batches of t, starting exactly at the given offset. Their total size stays within the limit, unless the
// first batch alone is larger. Their records may point into the memory of r.
func (s *Server) read(t catalog.Topic, off record.Offset, limit int, r *readBuffer) ([]record.Batch, error) {
	got, err := s.topics.Read(t, off, limit, r.get)
	if err != nil {
		return nil, err
	}
	batches := got[:0]
	bytes := 0
	for _, g := range got {
		b, err := trimBefore(g, off)
		if err != nil {
			return nil, err
		}
		if bytes += len(b.Records); len(batches) > 0 && bytes > limit {
			break
		}
		if len(batches) > 0 && b.First != batches[len(batches)-1].Next() {
			return nil, fmt.Errorf("read from %d: batch at %d does not follow %d", off, b.First, batches[len(batches)-1].Next())
		}
		batches = append(batches, b)
	}
	if len(batches) == 0 {
		return nil, fmt.Errorf("read from %d: no batch", off)
	}
	return batches, nil
}

// trimBefore returns the batch without the records before the given offset.
func trimBefore(g record.Batch, off record.Offset) (record.Batch, error) {
	b := g
	for b.First < off && b.Count > 0 {
		_, rest, err := record.Cut(b.Records)
		if err != nil {
			return b, err
		}
		b.First, b.Position, b.Count, b.Records = b.First+1, b.Position+1, b.Count-1, rest
	}
	if b.Count == 0 {
		return b, fmt.Errorf("batch at %d ends before %d", g.First, off)
	}
	return b, nil
}
