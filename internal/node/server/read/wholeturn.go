package read

import (
	"errors"

	"github.com/logd-io/logd/internal/replica/store/catalog"
)

// errTurnOver ends a proxy's stream with the status OK. The proxy waits for memory, and resumes by its last bookmark.
var errTurnOver = errors.New("the proxy has no memory for more records")

// proxyTurn stops a wholeStream where its proxy's memory ends. If the proxy had to cancel the stream instead, it would throw
// away a window of records each time, and its readers would spend the CPU on that. The zero value has no limit.
type proxyTurn struct {
	// At most one of these is set. They are as in node.v1.FetchRequest.
	turnBytes, unreservedBytes int

	sent int // bytes of records; without a reservation, those since the topic's end
}

func (t *proxyTurn) isOver() bool { return t.turnBytes > 0 && t.sent >= t.turnBytes }

// pageLimit lowers the size of a read, so that the node does not read much more than it may send.
func (t *proxyTurn) pageLimit(limit int) int {
	switch {
	case t.turnBytes > 0:
		return min(limit, t.turnBytes)
	case t.unreservedBytes > 0:
		return min(limit, 2*t.unreservedBytes) // so that a backlog does not fit
	}
	return limit
}

// admit counts a page of so many bytes, and reports whether the proxy has memory for it.
func (t *proxyTurn) admit(page []catalog.PartitionBatch, bytes int) bool {
	t.sent += bytes
	if t.unreservedBytes == 0 {
		return true
	}
	if len(page) == 0 {
		t.sent = 0
		return true
	}
	// The refusal of a large record follows, and tells the proxy how much to reserve.
	return t.sent <= t.unreservedBytes || isLarge(page[0].Batch)
}
