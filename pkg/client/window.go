package client

import (
	"math"

	"github.com/logd-io/logd/internal/base/defaults"
)

// sendWindow limits the records that a Producer has in flight.
type sendWindow struct {
	maxRecords, maxBytes int

	costs []int // of the records in flight, oldest first
	bytes int   // their sum
}

// newSendWindow returns a window of that many records, or the default one for 0.
func newSendWindow(records int, serverWaits bool) sendWindow {
	switch {
	case records > 0:
		return sendWindow{maxRecords: records, maxBytes: math.MaxInt}
	case serverWaits:
		return sendWindow{maxRecords: math.MaxInt, maxBytes: defaults.WindowBytes}
	}
	// With ProduceStream, each record is a message of its own, which costs the server more than its size.
	return sendWindow{maxRecords: DefaultWindow, maxBytes: defaults.WindowBytes}
}

// tryAdd counts a record of that size as in flight, unless the window is full. An empty window takes any record.
func (w *sendWindow) tryAdd(size int) bool {
	cost := size + defaults.WindowRecordBytes
	isFull := len(w.costs) >= w.maxRecords || cost > w.maxBytes-w.bytes
	if isFull && len(w.costs) > 0 {
		return false
	}
	w.costs = append(w.costs, cost)
	w.bytes += cost
	return true
}

// release removes the oldest records.
func (w *sendWindow) release(count int) {
	for _, cost := range w.costs[:count] {
		w.bytes -= cost
	}
	w.costs = w.costs[count:]
}
