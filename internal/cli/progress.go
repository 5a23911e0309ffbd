package cli

import (
	"fmt"
	"sync/atomic"
	"time"
)

// progressInterval is the time between two updates of the line.
const progressInterval = 200 * time.Millisecond

// Progress shows a line on a terminal that is updated during long work. Without a terminal, it
// writes nothing.
type Progress struct{ stop func() }

// ShowProgress writes the result of line a few times a second until Stop.
func ShowProgress(env Env, line func() string) *Progress {
	if !env.Terminal {
		return &Progress{stop: func() {}}
	}
	stopUpdates := runEvery(progressInterval, func() { fmt.Fprintf(env.Stderr, "\r\x1b[K%s", line()) })
	return &Progress{stop: func() {
		stopUpdates()
		fmt.Fprint(env.Stderr, "\r\x1b[K") // remove the line, since the result follows
	}}
}

// Stop removes the line. Call it once.
func (p *Progress) Stop() { p.stop() }

// Counter is a Progress that shows one number.
type Counter struct {
	*Progress
	atomic.Uint64
}

// ShowCounter is ShowProgress for a line like "importing: 5 records".
func ShowCounter(env Env, label, unit string) *Counter {
	c := &Counter{}
	c.Progress = ShowProgress(env, func() string { return fmt.Sprintf("%s: %d %s", label, c.Load(), unit) })
	return c
}
