package kafkaread

import (
	"sync"

	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// lowestOffsets remembers where topics begin. Each response reports that for every partition, and a search of the log's
// index would be most of the work for an idle one. The zero value is ready.
type lowestOffsets struct {
	mu      sync.Mutex
	byTopic map[uint64]lowestOffset // guarded by mu
}

type lowestOffset struct {
	floor  record.Position
	offset record.Offset
}

// of returns the lowest offset of t. It may be too low, but is never too high.
func (l *lowestOffsets) of(c *catalog.Catalog, t *catalog.Topic) record.Offset {
	if !t.HasRecords() {
		return t.Next
	}
	l.mu.Lock()
	known, ok := l.byTopic[t.ID]
	l.mu.Unlock()
	if ok && known.floor == t.Floor {
		return known.offset
	}
	offset, err := c.Records.EstimateLowest(*t)
	if err != nil {
		return 0 // corruption at the beginning does not stop a reader elsewhere
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byTopic == nil || len(l.byTopic) >= 2*maxPartitions { // this drops the deleted topics
		l.byTopic = make(map[uint64]lowestOffset)
	}
	l.byTopic[t.ID] = lowestOffset{t.Floor, offset}
	return offset
}
