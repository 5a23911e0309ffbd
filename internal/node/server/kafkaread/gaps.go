package kafkaread

import (
	"sync"

	"github.com/logd-io/logd/internal/wire/record"
)

// knownGaps remembers how far fetches have found only holes and erased records, which never become records again. A
// client without markers cannot move within a gap, and asks for its start each time. The zero value is ready.
type knownGaps struct {
	mu   sync.Mutex
	ends map[gapStart]record.Offset // guarded by mu
}

type gapStart struct {
	topic  uint64
	offset record.Offset
}

// skip returns the first offset from start on that may have a record.
func (g *knownGaps) skip(start gapStart) record.Offset {
	g.mu.Lock()
	defer g.mu.Unlock()
	return max(g.ends[start], start.offset)
}

// note remembers that there is no record from start until before end.
func (g *knownGaps) note(start gapStart, end record.Offset) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ends == nil || len(g.ends) >= 2*maxPartitions { // this drops the gaps that clients have left
		g.ends = make(map[gapStart]record.Offset)
	}
	g.ends[start] = max(g.ends[start], end)
}
