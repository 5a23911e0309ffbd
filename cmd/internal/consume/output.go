package consume

import (
	"context"
	"io"
	"maps"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/clients/cli"
)

// output writes the lines of a cursor, and tracks which are delivered and so may be committed. A line in a pipe is
// delivered once the reader has taken all of it. Any other line is delivered once it is written.
type output struct {
	w      io.Writer
	stream cli.Stream

	syncMu  sync.Mutex
	syncErr error // guarded by syncMu

	mu        sync.Mutex // guards the fields below; not held during a write, which may block
	size      int64      // the bytes written
	pending   []line     // written, but not known to be delivered
	delivered spans
	done      string // the commit token of the last delivered line
}

// line is a record that has been written.
type line struct {
	partition uint32
	offset    uint64
	done      string // its commit token
	end       int64  // output.size after the line
}

// span is a sequence of records of one partition.
type span struct{ first, last uint64 }

// spans has a span for each partition with records.
type spans map[uint32]span

func (all spans) add(l line) {
	s, exists := all[l.partition]
	if !exists || l.offset < s.first { // a rewind leads to lower offsets
		s.first = l.offset
	}
	s.last = l.offset
	all[l.partition] = s
}

// trimEvery is the number of lines after which write drops the delivered ones, so that a slow commit costs no memory.
const trimEvery = 4096

func (o *output) write(text []byte, partition uint32, offset uint64, done string) error {
	n, err := o.w.Write(text)
	o.mu.Lock()
	defer o.mu.Unlock()
	// The bytes of a failed write count too, since trim compares size with what is unread in the pipe.
	o.size += int64(n)
	if err != nil {
		removePartialLine(o.w, n)
		return err
	}
	o.pending = append(o.pending, line{partition, offset, done, o.size})
	if len(o.pending)%trimEvery == 0 {
		o.trim()
	}
	return nil
}

// trim moves lines from pending to delivered. A write in flight, or another writer to the pipe, only delays that.
// The caller holds mu.
func (o *output) trim() {
	taken := o.size - int64(o.stream.Pipe().Unread)
	for len(o.pending) > 0 && o.pending[0].end <= taken {
		o.delivered.add(o.pending[0])
		o.done = o.pending[0].done
		o.pending = o.pending[1:]
	}
}

// lastDelivered returns the token that commits all delivered lines, or "" if there is none.
func (o *output) lastDelivered() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.trim()
	return o.done
}

func (o *output) isEmpty() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.size == 0
}

// progress returns the records that are delivered, and those that wait in the pipe.
func (o *output) progress() (delivered, waiting spans) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.trim()
	waiting = spans{}
	for _, l := range o.pending {
		waiting.add(l)
	}
	return maps.Clone(o.delivered), waiting
}

// countWaiting returns how many lines wait in the pipe.
func (o *output) countWaiting() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.trim()
	return len(o.pending)
}

// drainInterval is the longest time between two looks at a pipe. No event says that a pipe has become empty.
const drainInterval = 5 * time.Millisecond

// drain waits until all lines are delivered. It returns EPIPE if the reader closes the pipe first, and
// context.DeadlineExceeded if the reader takes no line for the time of patience.
func (o *output) drain(ctx context.Context, patience time.Duration) error {
	var before int
	var since time.Time
	for pause := drainInterval / 64; ; pause = min(2*pause, drainInterval) {
		// Look at Closed first. Otherwise a reader that takes the rest and exits in between would count as failed.
		closed := o.stream.Pipe().Closed
		switch waiting := o.countWaiting(); {
		case waiting == 0:
			return nil
		case closed:
			return syscall.EPIPE
		case waiting != before:
			before = waiting
			since = time.Now()
		case time.Since(since) > patience:
			return context.DeadlineExceeded
		}
		if wait.Sleep(ctx, pause) != nil {
			return ctx.Err()
		}
	}
}

// sync makes the output durable if it is a file. A failure is final, since a second fsync may hide it.
func (o *output) sync() error {
	o.syncMu.Lock()
	defer o.syncMu.Unlock()
	if f, ok := o.w.(*os.File); ok && o.syncErr == nil && o.stream.IsFile() {
		o.syncErr = f.Sync()
	}
	return o.syncErr
}

// removePartialLine removes the n bytes that a failed write has left in w, if w is a file that ends with them. If they
// stayed, the next run would append its first line to the partial line, and so commit a record that has no intact line
// in the file.
func removePartialLine(w io.Writer, n int) {
	f, ok := w.(*os.File)
	if !ok || n == 0 {
		return
	}
	end, err := f.Seek(0, io.SeekCurrent)
	if err != nil {
		return
	}
	// If the file goes on after the partial line, truncating it would destroy another writer's data.
	if info, err := f.Stat(); err != nil || info.Size() != end {
		return
	}
	if err := f.Truncate(end - int64(n)); err == nil {
		_, _ = f.Seek(-int64(n), io.SeekCurrent) // the shell may pass the same open file to its next command
	}
}
