package dispatch

import (
	"time"

	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// readerGrace is how long a cursor counts as being read after its last call. It covers the work on a record between two calls.
const readerGrace = time.Minute

// readers tracks the native calls and streams that read a cursor in one partition.
type readers struct {
	count  int
	leftAt time.Time // when the last one ended
	epoch  uint64    // the cursor's epoch for that one, so that a later cursor of the same name starts without readers
}

// addReader counts a call or a stream as a reader of the mark's cursor, until it calls leave.
func (t *term) addReader(at record.Mark) (leave func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := &t.cursors.get(at.Consumer, t.topics).readers
	r.count++
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		r.count--
		r.leftAt = time.Now()
		r.epoch = at.Epoch
	}
}

// HasReader reports whether a native client is reading a cursor, or has read it through this leader within the last minute.
// A call for all partitions counts only in one of them. Such a client need not have committed anything, so the replicated
// state may have no trace of it.
func (d *Dispatcher) HasReader(c *machine.Consumer) bool {
	t := d.current.Load()
	if t == nil {
		return true // only a leader knows, and in doubt the cursor must stay
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	cur := t.cursors.byName[c.Consumer]
	if cur == nil {
		return false
	}
	isRecent := cur.readers.epoch == c.Epoch && time.Since(cur.readers.leftAt) < readerGrace
	return cur.readers.count > 0 || isRecent
}
