// Package loglimit keeps repeated log lines from filling the disk, which may also hold the records.
// Limiter is for lines that peers and clients can cause at any rate. Repeats is for the lines of a retry loop.
package loglimit

import (
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// MaxKinds is how many kinds of lines a Limiter counts separately. Further kinds share one window.
	MaxKinds = 256
	// keepPeriods is how many periods a full Limiter keeps a count of dropped lines that it has not reported.
	keepPeriods = 6
)

// Rule says how many lines of one kind pass in a window. A window begins with its first line.
type Rule struct {
	Period time.Duration // the length of a window
	Burst  int           // the lines that pass in a window

	// The following fields are optional.

	Sustained int // replaces Burst if the previous window ended with a dropped line
	OneIn     int // beyond the burst, one line in this many passes
	PerSource int // the most lines that pass for one source, so that it cannot crowd out other sources
}

// Limiter applies a Rule to each kind of line. The zero value is ready, and safe for concurrent use.
type Limiter[Kind comparable] struct {
	mu     sync.Mutex
	kinds  map[Kind]*window // guarded by mu
	shared window           // for the kinds beyond MaxKinds; guarded by mu
}

type window struct {
	until   time.Time
	left    int            // the lines that may still pass; below zero it counts the lines beyond the burst
	sources map[string]int // the lines that passed, by source
	dropped uint64         // since the last line that passed
}

// Allow reports whether the caller may write a line of that kind. If so, it also returns how many lines it has
// dropped since the previous one.
func (l *Limiter[Kind]) Allow(rule Rule, kind Kind) (dropped uint64, ok bool) {
	return l.AllowFrom(rule, kind, "")
}

// AllowFrom is like Allow, and also counts the line against rule.PerSource.
func (l *Limiter[Kind]) AllowFrom(rule Rule, kind Kind, source string) (dropped uint64, ok bool) {
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	w := l.window(rule, kind, now)
	if !now.Before(w.until) {
		w.until = now.Add(rule.Period)
		w.left = rule.Burst
		w.sources = map[string]int{}
		if rule.Sustained > 0 && w.dropped > 0 {
			w.left = rule.Sustained
		}
	}
	if !w.admit(rule, source) {
		w.dropped++
		return 0, false
	}
	dropped, w.dropped = w.dropped, 0
	return dropped, true
}

// admit counts a line, and reports whether it passes.
func (w *window) admit(rule Rule, source string) bool {
	if rule.PerSource > 0 && w.sources[source] >= rule.PerSource {
		return false
	}
	w.left--
	if w.left < 0 && (rule.OneIn == 0 || w.left%rule.OneIn != 0) {
		return false
	}
	w.sources[source]++
	return true
}

// window returns the window of a kind. A full Limiter first forgets the kinds that have gone quiet. The caller holds mu.
func (l *Limiter[Kind]) window(rule Rule, kind Kind, now time.Time) *window {
	if w := l.kinds[kind]; w != nil {
		return w
	}
	if len(l.kinds) == MaxKinds {
		maps.DeleteFunc(l.kinds, func(_ Kind, w *window) bool {
			quiet := now.Sub(w.until)
			return quiet >= keepPeriods*rule.Period || quiet >= 0 && w.dropped == 0
		})
	}
	if len(l.kinds) == MaxKinds {
		return &l.shared
	}
	if l.kinds == nil {
		l.kinds = map[Kind]*window{}
	}
	l.kinds[kind] = &window{}
	return l.kinds[kind]
}

// WithDropped returns the key-value pairs of a line, and adds the key left_out if dropped is not zero.
func WithDropped(pairs []any, dropped uint64) []any {
	if dropped == 0 {
		return pairs
	}
	return append(slices.Clip(pairs), "left_out", dropped)
}
