// Package slowness decides whether a leader is so much slower than its followers that one of them should lead. Each
// node measures itself (meter.go) and reports the result to its leader (report.go), which compares (judge.go). The
// package does no I/O and reads no clock.
package slowness

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

// smoothing is the number of readings whose median makes a Speed. A stall spoils one or two readings, so it does not show.
const smoothing = 5

// Speed describes how fast a node has been in its last few seconds.
type Speed struct {
	// Late is how long the node waits for a CPU when a timer has expired.
	Late time.Duration
	// Sync is how long the node takes to write and sync entries, and SyncBytes is their usual size. Both describe the
	// last seconds in which it stored any, and are 0 until there are enough of those.
	Sync      time.Duration
	SyncBytes int64
	// CPU is the node's use of processors.
	CPU CPU
}

// CPU is what a process uses and what it may use, in thousandths of a core. A Limit of 0 means that both are unknown.
type CPU struct{ Used, Limit int64 }

// Meter turns a node's samples into its Speed. Its zero value is ready, and it is safe for concurrent use.
type Meter struct {
	mu sync.Mutex // guards all fields

	// The samples since the last reading.
	wakes, syncs int64
	late, sync   time.Duration
	syncBytes    int64

	// The last readings, oldest first.
	lates, syncTimes []time.Duration
	sizes, uses      []int64
}

// Woke records that the node ran that long after a timer was due.
func (m *Meter) Woke(late time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.wakes++
	m.late += max(late, 0)
}

// Synced records that the node has stored entries of that size in one step.
func (m *Meter) Synced(took time.Duration, bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.syncs++
	m.sync += took
	m.syncBytes += bytes
}

// Reading is the result of Meter.Read.
type Reading struct {
	Speed
	// IsSettled is false for the first readings, which are too few to describe the node.
	IsSettled bool
	// HasSynced is true if the node has stored entries since the previous reading.
	HasSynced bool
}

// Read averages the samples since the last call, and returns the medians of the recent averages. cpu describes that
// same interval. Call Read about once a second.
func (m *Meter) Read(cpu CPU) Reading {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := Reading{HasSynced: m.syncs > 0}
	m.lates = push(m.lates, m.late/time.Duration(max(m.wakes, 1)))
	m.uses = push(m.uses, cpu.Used)
	if r.HasSynced {
		m.syncTimes = push(m.syncTimes, m.sync/time.Duration(m.syncs))
		m.sizes = push(m.sizes, m.syncBytes/m.syncs)
	}
	m.wakes, m.late = 0, 0
	m.syncs, m.sync, m.syncBytes = 0, 0, 0
	r.IsSettled = len(m.lates) == smoothing
	r.Speed = Speed{
		Late: median(m.lates), Sync: median(m.syncTimes), SyncBytes: median(m.sizes),
		CPU: CPU{Used: median(m.uses), Limit: cpu.Limit},
	}
	return r
}

// push appends a reading, and drops the oldest one if there are enough.
func push[T any](readings []T, newest T) []T {
	if len(readings) == smoothing {
		readings = slices.Delete(readings, 0, 1)
	}
	return append(readings, newest)
}

// median returns the median of the readings, or zero while there are too few.
func median[T cmp.Ordered](readings []T) (middle T) {
	if len(readings) < smoothing {
		return middle
	}
	sorted := [smoothing]T(readings)
	slices.Sort(sorted[:])
	return sorted[smoothing/2]
}
