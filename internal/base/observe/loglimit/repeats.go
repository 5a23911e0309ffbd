package loglimit

import (
	"strings"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
)

// The bounds of the pause between two lines with the same text. The pause doubles with each repetition: a node may
// wait for days, and the end of its log should still show why.
const (
	minPause = time.Minute
	maxPause = 15 * time.Minute
	maxTexts = 16 // how many texts are remembered
)

// Repeats limits how often the same text is logged. Texts that differ only in digits, such as ports,
// times or counters, count as the same. The zero value is ready. It is not safe for concurrent
// use.
type Repeats struct {
	texts map[string]*logPause
}

type logPause struct {
	lastLogged time.Time     // when the text was last logged
	pause      time.Duration // how long it is not logged again
}

// Allow reports whether text should be logged now. If so, it counts as logged.
func (r *Repeats) Allow(text string) bool {
	now := time.Now()
	kind := strings.Map(func(c rune) rune {
		if c >= '0' && c <= '9' {
			return -1
		}
		return c
	}, text)
	q := r.texts[kind]
	switch {
	case q == nil:
		if r.texts == nil {
			r.texts = make(map[string]*logPause)
		}
		if len(r.texts) == maxTexts {
			oldest := ""
			for k, q := range r.texts {
				if oldest == "" || q.lastLogged.Before(r.texts[oldest].lastLogged) {
					oldest = k
				}
			}
			delete(r.texts, oldest)
		}
		r.texts[kind] = &logPause{now, minPause}
		return true
	case now.Sub(q.lastLogged) < q.pause:
		return false
	}
	q.lastLogged = now
	q.pause = wait.Doubled(q.pause, 1, maxPause)
	return true
}
