// Package atrest finds out whether packing and retention are at rest, so that a test can wait for that instead of sleeping.
//
// That work is done by loops, which look for something to do about once a second. Nothing announces that they have
// finished, and one loop's result is the next one's work: retention raises a floor, the packer then rewrites a pack, and
// each node removes the old file. So a node is at rest if each of its loops has made a whole round without finding work,
// and its data has not changed meanwhile.
//
// Work that waits for a time does not count. Examples are a record that has yet to reach its age, the flush of a few
// young records, the next restore point, and the pause after the purge of a deleted topic.
package atrest

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
)

// Path is where a node's admin port serves an Observation as JSON. It is for this project's tests, and may change.
const Path = "/debug/rest"

const (
	// patience is how long Await waits for the loops. It covers a few of their rounds.
	patience     = 5 * time.Second
	pollInterval = 20 * time.Millisecond
)

// Observation is what one node did during a few rounds of its loops.
type Observation struct {
	// Busy says what the node was working on. It is empty if the node was at rest.
	Busy     string
	IsLeader bool
	// From and To are the last entries that the node had applied before and after the observation.
	From, To uint64
}

// Loop counts the rounds of one goroutine. The zero value is ready to use.
type Loop struct {
	begun    atomic.Uint64 // the number of the current round
	lastIdle atomic.Uint64 // the number of the last round that found no work
}

// Begin starts a round. The loop calls it before it looks at any data.
func (l *Loop) Begin() { l.begun.Add(1) }

// End ends a round. isIdle says that it has left no work for the next rounds.
func (l *Loop) End(isIdle bool) {
	if isIdle {
		l.lastIdle.Store(l.begun.Load())
	}
}

// Loops are loops by the names that a failed test prints.
type Loops map[string]*Loop

// Await waits for an idle round of each loop. A round that began before the call does not count, since it may have missed
// the caller's last change. Await gives up after a few seconds, and then returns the names of the remaining loops.
func (loops Loops) Await(ctx context.Context) (busy string) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	begun := make(map[string]uint64)
	for name, l := range loops {
		begun[name] = l.begun.Load()
	}
	for len(begun) > 0 && wait.Sleep(ctx, pollInterval) == nil {
		maps.DeleteFunc(begun, func(name string, number uint64) bool { return loops[name].lastIdle.Load() > number })
	}
	return strings.Join(slices.Sorted(maps.Keys(begun)), ", ")
}
