package cli

import (
	"fmt"
	"sync/atomic"
	"time"
)

// progressInterval is the time between two updates of the line.
const progressInterval = 200 * time.Millisecond

const eraseLine = "\r\x1b[K"

// Progress shows a line on a terminal that is updated during long work. Without a terminal, it
// writes nothing.
type Progress struct{ stop func() }

// ShowProgress writes the result of line a few times a second until Stop.
func ShowProgress(env Env, line func() string) *Progress {
	if !env.Terminal {
		return &Progress{stop: func() {}}
	}
	stopUpdates := RunEvery(progressInterval, func() { fmt.Fprint(env.Stderr, eraseLine+line()) })
	return &Progress{stop: func() {
		stopUpdates()
		fmt.Fprint(env.Stderr, eraseLine) // remove the line, since the result follows
	}}
}

// Stop removes the line. Call it once.
func (p *Progress) Stop() { p.stop() }

// Counter is a Progress that shows one number.
type Counter struct {
	*Progress
	atomic.Uint64
}

// ShowCounter is ShowProgress for a line like "importing: 50 records, 25/s".
func ShowCounter(env Env, label, unit string) *Counter {
	c := &Counter{}
	start := time.Now()
	c.Progress = ShowProgress(env, func() string {
		n := c.Load()
		return fmt.Sprintf("%s: %d %s, %.0f/s", label, n, unit, float64(n)/time.Since(start).Seconds())
	})
	return c
}

// ShowOutputCounter is ShowCounter for a command that prints text meanwhile. It shows the line only if that text goes
// into a file: the reader of a pipe may write to the same terminal.
func ShowOutputCounter(env Env, label, unit string) *Counter {
	env.Terminal = env.Terminal && OutputStream(env.Stdout).IsFile()
	return ShowCounter(env, label, unit)
}

// ShowElapsed is ShowProgress for work that has nothing to count.
func ShowElapsed(env Env, label string) *Progress {
	start := time.Now()
	return ShowProgress(env, func() string { return fmt.Sprintf("%s: %v", label, time.Since(start).Truncate(time.Second)) })
}

// Warn writes a line to standard error. It replaces a line of progress, which reappears below it.
func Warn(env Env, line string) {
	line = escapeMessageFor(env.Stderr, line)
	if env.Terminal {
		line = eraseLine + line
	}
	fmt.Fprintln(env.Stderr, line)
}

// RunEvery calls f at intervals until the caller calls the returned function.
func RunEvery(d time.Duration, f func()) (stop func()) {
	quit := make(chan struct{})
	done := make(chan struct{})
	go func() { // stop ends it and waits for it
		defer close(done)
		tick := time.NewTicker(d)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				f()
			case <-quit:
				return
			}
		}
	}()
	return func() {
		close(quit)
		<-done
	}
}
