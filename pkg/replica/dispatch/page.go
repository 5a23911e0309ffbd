package dispatch

import (
	"bytes"
	"sync"
	"weak"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
)

// pageBytes is how much a reader reads ahead.
const pageBytes = 16 << 10

// readBytes is what a call reserves while it reads records: a page, and the largest response. It holds nothing while it
// waits for records, and the transport counts the response.
const readBytes = 3 * maxAnswerBytes

// page holds consecutive records of a topic.
type page struct {
	topic   uint64
	floor   record.Position // the topic's floor when the records were read
	first   record.Offset
	records [][]byte
}

// reader reads single records. The log reads and verifies whole batches, so a reader caches its last page. The garbage
// collector may free that page at any time, so an idle consumer keeps no records in memory.
type reader struct {
	mu   sync.Mutex
	last weak.Pointer[page] // guarded by mu
}

// read returns a copy of the record at offset. Its errors are those of catalog.Read.
func (r *reader) read(topics *catalog.Catalog, t catalog.Topic, offset record.Offset) ([]byte, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.last.Value()
	if p == nil || p.topic != t.ID || p.floor != t.Floor || offset < p.first || offset-p.first >= record.Offset(len(p.records)) {
		batches, err := topics.Read(t, offset, pageBytes, func(n int) []byte { return make([]byte, n) })
		if err != nil {
			return nil, err
		}
		p = &page{topic: t.ID, floor: t.Floor, first: offset}
		for _, b := range batches {
			for at, rest := b.First, b.Records; len(rest) > 0; at++ {
				var rec []byte
				if rec, rest, err = record.Cut(rest); err != nil {
					return nil, err
				}
				if at >= offset {
					p.records = append(p.records, rec)
				}
			}
		}
		if len(p.records) == 0 {
			return nil, catalog.ErrRestoring
		}
		r.last = weak.Make(p)
	}
	return bytes.Clone(p.records[offset-p.first]), nil
}
