package produce

import (
	"context"
	"sync"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/wire/record"
)

// lane is one client's ProduceStream. Its ops finish in the order in which they were queued, and
// none is sent after the first that fails.
type lane struct {
	client client // guarded by the appender's mu

	mu          sync.Mutex
	outcomes    []outcome       // finished, not yet taken by the handler; guarded by mu
	err         error           // ends the stream once the outcomes have been sent; guarded by mu
	failedAt    record.Position // the position that came with err; guarded by mu
	outstanding int             // records admitted and still without a response; guarded by mu
	bytes       int             // the size of these records; guarded by mu
	ended       bool            // no record is admitted any more; guarded by mu
	servedBy    string          // the node that decided the last outcome; guarded by mu
	endErr      error           // how the stream ends if no record fails; guarded by mu

	ready chan struct{} // capacity 1: signals a change of l.outcomes, l.err or l.ended
	freed chan struct{} // capacity 1: signals that l.outstanding has decreased, or the lane has ended
}

// outcome is the result for a record that was appended.
type outcome struct {
	offset    record.Offset
	position  record.Position
	size      int               // the bytes that it counted against the lane's bound
	duplicate bool              // it was in the log before it was sent
	locations []record.Location // as in op
	isRun     bool
}

func newLane() *lane {
	return &lane{ready: make(chan struct{}, 1), freed: make(chan struct{}, 1)}
}

// admit waits until a record of n bytes fits under the bounds, and returns whether it may still
// be queued. One record always fits into an empty lane.
func (l *lane) admit(ctx context.Context, n, maxCount, maxBytes int) bool {
	for {
		l.mu.Lock()
		switch {
		case l.ended || l.err != nil:
			l.mu.Unlock()
			return false
		case l.outstanding == 0 || l.outstanding < maxCount && l.bytes+n <= maxBytes:
			l.outstanding++
			l.bytes += n
			l.mu.Unlock()
			return true
		}
		l.mu.Unlock()
		select {
		case <-l.freed:
		case <-ctx.Done():
			return false
		}
	}
}

// withdraw takes back an admitted record that was not queued.
func (l *lane) withdraw(n int) {
	l.mu.Lock()
	l.outstanding--
	l.bytes -= n
	l.mu.Unlock()
}

// truncate takes back the newest queued records, and admits no more. Unless an earlier record fails, the stream ends
// with err, even if the client has closed its side meanwhile.
func (l *lane) truncate(dropped load, err error) {
	l.mu.Lock()
	l.outstanding -= dropped.count
	l.bytes -= int(dropped.bytes)
	l.ended = true
	l.endErr = err
	l.mu.Unlock()
	wait.Wake(l.ready)
	wait.Wake(l.freed)
}

// finish notes the outcome of the lane's oldest unfinished op.
func (l *lane) finish(o outcome, servedBy string, err error) {
	l.mu.Lock()
	if servedBy != "" {
		l.servedBy = servedBy
	}
	wake := false
	switch {
	// After a failure, the client would take a later offset for that of the failed record.
	case l.err != nil:
	case err != nil:
		l.err = err
		l.failedAt = o.position
		wake = true
	default:
		wake = len(l.outcomes) == 0
		l.outcomes = append(l.outcomes, o)
	}
	l.mu.Unlock()
	if wake {
		wait.Wake(l.ready)
		wait.Wake(l.freed)
	}
}

// last returns the node that decided the last outcome and, if that is a conflict, its position.
func (l *lane) last() (servedBy string, failedAt record.Position) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.servedBy, l.failedAt
}

// end admits no more records. The first call decides how the stream ends.
func (l *lane) end(err error) {
	l.mu.Lock()
	if !l.ended {
		l.ended = true
		l.endErr = err
	}
	l.mu.Unlock()
	wait.Wake(l.ready)
	wait.Wake(l.freed)
}

// hasEarlierRecords returns whether other records than the last admitted one lack a response.
func (l *lane) hasEarlierRecords() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.outstanding > 1
}

func (l *lane) hasEnded() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ended
}

// takeOutcomes removes and returns the finished outcomes. The lane collects the next ones in buf, which must be empty.
// If err is not nil, the caller must end the stream with it after sending the outcomes.
func (l *lane) takeOutcomes(buf []outcome) (_ []outcome, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	got := l.outcomes
	l.outcomes = buf
	return got, l.err
}

// markSent records that the given outcomes were sent to the client. It returns whether they were the stream's last
// ones and, if so, the error with which the stream ends.
func (l *lane) markSent(outcomes []outcome) (done bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, o := range outcomes {
		l.bytes -= o.size
	}
	l.outstanding -= len(outcomes)
	if len(outcomes) > 0 {
		wait.Wake(l.freed)
	}
	// Ending with records outstanding would withhold the offsets of records that are appended.
	return l.ended && l.outstanding == 0, l.endErr
}
