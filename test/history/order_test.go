package history_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/test/history"
)

// A record that was read before it was sent counts as a violation of the rule RealTime. That holds even if, after the
// send, a client was also told that the log ends before the record.
func TestReadBeforeSendViolatesRealTime(t *testing.T) {
	h := largeHistory(2000)
	var sent, answered int64
	const at = 100
	for i := range h.Events {
		if e := &h.Events[i]; e.Op == history.Produce && e.Offset == at {
			sent, answered = e.Start, e.End-1
		}
	}
	require.Less(t, sent, answered)
	h.Events = append(h.Events, history.Event{
		Op: history.Consume, Outcome: history.OutOfRange, Linear: true, Conn: 64 + 2, Start: answered, End: answered, Asked: at, Next: at,
	})
	require.NoError(t, history.Check(h).Err())

	early := h.Clone()
	for i := range early.Events {
		if e := &early.Events[i]; e.Op == history.Deliver && e.Stream == 1 && e.Offset == at {
			e.Start, e.End = sent-1, sent-1
		}
	}
	report := history.Check(early)
	require.Positive(t, report.Count[history.RealTime], "%v", report.Err())

	// The record is read after it was sent, but before a client was told that it is not there.
	for i := range early.Events {
		if e := &early.Events[i]; e.Op == history.Deliver && e.Stream == 1 && e.Offset == at {
			e.Start, e.End = answered-1, answered-1
		}
	}
	report = history.Check(early)
	require.Positive(t, report.Count[history.Linearizable], "%v", report.Err())
	require.Zero(t, report.Count[history.RealTime])
}
