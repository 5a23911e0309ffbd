package dispatch

import (
	"time"

	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// readerGrace is how long a cursor counts as being read after its last call. It covers the work on a record between two calls.
const readerGrace = time.Minute

// readers tracks the native calls and streams that read a cursor.
type readers struct {
	count  int
	leftAt time.Time // when the last one ended
	epoch  uint64    // the cursor's epoch for that one, so that a later cursor of the same name starts without readers
}

// addReader counts a call or a stream as a reader of a cursor, until it calls leave.
func (t *term) addReader(c *catalog.Cursor) (leave func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	cur := t.cursors.get(c.Consumer, t.topics)
	r := &cur.readers
	if c.IsWhole {
		r = &cur.wholeReaders
	}
	epoch := c.First().Epoch
	r.count++
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		r.count--
		r.leftAt = time.Now()
		r.epoch = epoch
	}
}

func (r *readers) areActive(c *machine.Consumer) bool {
	return r.count > 0 || c != nil && r.epoch == c.Epoch && time.Since(r.leftAt) < readerGrace
}

// HasReader reports whether a native client is reading a cursor, or has read it through this leader within the last minute.
// Such a client need not have committed anything, so the replicated state may have no trace of it.
func (d *Dispatcher) HasReader(c *machine.Consumer) bool {
	t := d.current.Load()
	if t == nil {
		return true // only a leader knows, and in doubt the cursor must stay
	}
	bare := record.Consumer{Topic: record.BaseTopic(c.Topic), Name: c.Name}
	first, _ := d.topics.Consumers.Find(bare)
	t.mu.Lock()
	defer t.mu.Unlock()
	own, whole := t.cursors.byName[c.Consumer], t.cursors.byName[bare]
	return own != nil && own.readers.areActive(c) || whole != nil && whole.wholeReaders.areActive(first.Consumer)
}
