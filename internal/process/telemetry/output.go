package telemetry

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	hclog "github.com/hashicorp/go-hclog"
)

// The limits of an Output.
const (
	maxQueuedBytes = 512 << 10          // the limit of the queue; a write in progress may hold as much again
	reservedBytes  = maxQueuedBytes / 4 // the part of the queue that is only for warnings and errors
	maxWriteBytes  = 4 << 10            // bytes in one write: a pipe takes this many completely or not at all
	maxReusedBytes = 64 << 10           // the largest buffer that is kept for reuse
)

// Output passes lines on to a writer that may hang or fail, in their order. To write to an Output
// never blocks and never fails: lines that do not fit, or that the writer refuses, are dropped
// and counted. When the writer works again, a line says how many are missing.
type Output struct {
	to      io.Writer
	dropped atomic.Uint64 // lines dropped since the start
	ended   chan struct{} // closed when writeLoop has returned

	mu       sync.Mutex
	wake     sync.Cond                 // signalled if there are lines or closed is set; its lock is mu
	queued   []byte                    // whole lines; guarded by mu
	overflow uint64                    // lines that did not fit since the last call of take; guarded by mu
	closed   bool                      // guarded by mu
	missing  func(lines uint64) []byte // formats the line about missing lines; guarded by mu
}

// NewOutput returns an Output that writes to w until Close.
func NewOutput(w io.Writer) *Output {
	o := &Output{to: w, ended: make(chan struct{}), missing: func(lines uint64) []byte {
		return fmt.Appendf(nil, "==> %d lines are missing here: they could not be written\n", lines)
	}}
	o.wake.L = &o.mu
	go o.writeLoop() // Close waits for it
	return o
}

// Write queues one or more whole lines.
func (o *Output) Write(lines []byte) (int, error) { return o.LevelWrite(hclog.Error, lines) }

// LevelWrite is Write for lines of a level. Warnings and errors still fit when other lines do
// not.
func (o *Output) LevelWrite(level hclog.Level, lines []byte) (int, error) {
	space := maxQueuedBytes
	if level < hclog.Warn {
		space -= reservedBytes
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed {
		o.dropped.Add(countLines(lines))
		return len(lines), nil
	}
	if len(o.queued)+len(lines) <= space {
		o.queued = append(o.queued, lines...)
	} else {
		n := countLines(lines)
		o.dropped.Add(n)
		o.overflow += n
	}
	o.wake.Signal()
	return len(lines), nil
}

// Dropped returns how many lines were never written.
func (o *Output) Dropped() uint64 { return o.dropped.Load() }

// Close writes the waiting lines and ends the Output. If ctx ends first, Close returns and leaves
// the rest to a goroutine that may block forever: a write to a pipe cannot be cancelled.
func (o *Output) Close(ctx context.Context) {
	o.mu.Lock()
	o.closed = true
	o.wake.Signal()
	o.mu.Unlock()
	select {
	case <-o.ended:
	case <-ctx.Done():
	}
}

// writeLoop writes lines until Close.
func (o *Output) writeLoop() {
	defer close(o.ended)
	w := lineWriter{to: o.to}
	var missing uint64 // missing lines that were not reported yet
	reportMissing := func() {
		if missing > 0 && w.write(o.missingLine(missing)) == 0 {
			missing = 0
		}
	}
	var lines []byte
	for {
		var overflow uint64
		var more bool
		lines, overflow, more = o.take(lines)
		if !more {
			return
		}
		reportMissing()
		refused := w.write(lines)
		o.dropped.Add(refused)
		missing += refused + overflow
		if overflow > 0 {
			reportMissing()
		}
	}
}

// take blocks until there are lines, and returns them with the number of later lines that did not fit. The argument is
// the previous result, whose memory it reuses. It returns false once the Output is closed and empty.
func (o *Output) take(previous []byte) (lines []byte, overflow uint64, more bool) {
	if cap(previous) > maxReusedBytes {
		previous = nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	for len(o.queued) == 0 && o.overflow == 0 && !o.closed {
		o.wake.Wait()
	}
	lines, overflow = o.queued, o.overflow
	o.queued = previous[:0]
	o.overflow = 0
	return lines, overflow, len(lines) > 0 || overflow > 0
}

func (o *Output) missingLine(lines uint64) []byte {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.missing(lines)
}

// formatMissing makes the line about missing lines look like the others in the log with these
// options.
func (o *Output) formatMissing(opts hclog.LoggerOptions) {
	var line bytes.Buffer
	opts.Level = hclog.Warn
	opts.Output = &line
	log := hclog.New(&opts)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.missing = func(lines uint64) []byte {
		line.Reset()
		log.Warn("log lines are missing here: they could not be written", "lines", lines)
		return line.Bytes()
	}
}

// lineWriter writes whole lines, as far as its writer allows.
type lineWriter struct {
	to   io.Writer
	torn bool // the last write ended within a line
}

// write returns how many lines were not written.
func (w *lineWriter) write(lines []byte) (refused uint64) {
	for len(lines) > 0 {
		part := lines[:wholeLines(lines)]
		lines = lines[len(part):]
		if w.torn {
			// End the partial line, or it would make the next one unreadable too.
			if _, err := w.to.Write([]byte{'\n'}); err != nil {
				refused += countLines(part)
				continue
			}
			w.torn = false
		}
		if n, err := w.to.Write(part); err != nil {
			n = min(max(n, 0), len(part))
			refused += countLines(part[n:])
			w.torn = n > 0 && part[n-1] != '\n'
		}
	}
	return refused
}

// wholeLines returns the length of the lines at the start of b that fit into one write. A longer
// line is a write of its own.
func wholeLines(b []byte) int {
	if len(b) <= maxWriteBytes {
		return len(b)
	}
	if end := bytes.LastIndexByte(b[:maxWriteBytes], '\n'); end >= 0 {
		return end + 1
	}
	if end := bytes.IndexByte(b, '\n'); end >= 0 {
		return end + 1
	}
	return len(b)
}

// countLines returns the number of lines in b. The last one may lack its line end.
func countLines(b []byte) uint64 {
	n := bytes.Count(b, []byte{'\n'})
	if len(b) > 0 && b[len(b)-1] != '\n' {
		n++
	}
	return uint64(n)
}
