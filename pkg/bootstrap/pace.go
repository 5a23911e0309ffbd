package bootstrap

import (
	"strings"
	"time"
)

// How long the same text is not logged again. The time doubles with each repetition: a node may
// wait for days, and the end of its log should still show why.
const (
	quietMin = time.Minute
	quietMax = 15 * time.Minute
	maxKinds = 16 // how many texts are remembered
)

// Pace limits how often the same text is logged. Texts that differ only in digits, such as ports,
// times or counters, count as the same. The zero value is ready. It is not safe for concurrent
// use.
type Pace struct {
	kinds map[string]*logPause
}

type logPause struct {
	since time.Time     // when the text was last logged
	pause time.Duration // how long it is not logged again
}

// Allow reports whether text should be logged now. If so, it counts as logged.
func (p *Pace) Allow(text string) bool {
	now := time.Now()
	kind := strings.Map(func(r rune) rune {
		if r >= '0' && r <= '9' {
			return -1
		}
		return r
	}, text)
	q := p.kinds[kind]
	switch {
	case q == nil:
		if p.kinds == nil {
			p.kinds = make(map[string]*logPause)
		}
		if len(p.kinds) == maxKinds {
			oldest := ""
			for k, q := range p.kinds {
				if oldest == "" || q.since.Before(p.kinds[oldest].since) {
					oldest = k
				}
			}
			delete(p.kinds, oldest)
		}
		p.kinds[kind] = &logPause{now, quietMin}
		return true
	case now.Sub(q.since) < q.pause:
		return false
	}
	q.since, q.pause = now, min(2*q.pause, quietMax)
	return true
}
