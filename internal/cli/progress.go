package cli

import (
	"fmt"
	"io"
	"time"
)

// progressInterval is the time between two updates of the line.
const progressInterval = 200 * time.Millisecond

// Progress shows a line on a terminal that is updated during long work. Without a terminal, it
// writes nothing.
type Progress struct {
	w    io.Writer
	stop chan struct{} // closed by Stop
	done chan struct{} // closed when run has ended
}

// ShowProgress writes the result of line a few times a second until Stop.
func ShowProgress(env Env, line func() string) *Progress {
	p := &Progress{w: env.Stderr, stop: make(chan struct{}), done: make(chan struct{})}
	if !env.Terminal {
		close(p.done)
		return p
	}
	go p.run(line) // joined by Stop
	return p
}

func (p *Progress) run(line func() string) {
	defer close(p.done)
	tick := time.NewTicker(progressInterval)
	defer tick.Stop()
	for {
		select {
		case <-p.stop:
			fmt.Fprint(p.w, "\r\x1b[K") // remove the line, since the result follows
			return
		case <-tick.C:
			fmt.Fprintf(p.w, "\r\x1b[K%s", line())
		}
	}
}

// Stop removes the line. Call it once.
func (p *Progress) Stop() {
	close(p.stop)
	<-p.done
}
