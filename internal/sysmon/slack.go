//go:build linux && (amd64 || arm64)

package sysmon

import (
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// defaultSlack is the default of Linux.
	defaultSlack = 50 * time.Microsecond
	// monitorSlack adds to each sleep of the monitor, which lasts up to 10 ms by itself. The monitor needs two rounds
	// to notice a blocked goroutine.
	monitorSlack = 4 * time.Millisecond
)

var isSlowed atomic.Bool

// Slow raises the monitor's timer slack for the life of the process. It changes nothing if the operator has
// chosen another slack, if the system refuses, or if the program uses cgo.
//
// Slow stops the process until every thread has answered, so call it before any thread may wait for a disk.
// From then on, call [RestoreThread] periodically.
func Slow() {
	if isSlowed.Load() || threadSlack() != defaultSlack {
		return
	}
	// Without privileges a thread can change only its own slack, and the monitor runs no goroutines. So all
	// threads raise theirs, and the others lower it again.
	if _, _, errno := syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(monitorSlack), 0); errno != 0 {
		return
	}
	isSlowed.Store(true)
	onIdleThreads(RestoreThread)
}

// IsSlowed reports whether [Slow] has taken effect.
func IsSlowed() bool { return isSlowed.Load() }

// RestoreThread gives the caller's thread the usual slack, so that its timers are on time. A thread needs that if
// it was blocked during [Slow], or has inherited the monitor's slack. Periodic calls reach such a thread only by
// chance, but a busy thread is likely to be reached soon.
func RestoreThread() {
	if isSlowed.Load() {
		setThreadSlack(defaultSlack)
	}
}

// onIdleThreads calls f on the threads that are free to run goroutines. The runtime uses each of them before
// it starts another, so it is enough to occupy as many threads as the process has.
func onIdleThreads(f func()) {
	threads, _ := runtime.ThreadCreateProfile(nil)
	var occupied, released sync.WaitGroup
	occupied.Add(threads)
	for range threads {
		released.Go(func() {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			f()
			occupied.Done()
			occupied.Wait()
		})
	}
	released.Wait()
}

// threadSlack returns the slack of the caller's thread, or 0 if the system does not report it.
func threadSlack() time.Duration {
	slack, _ := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	return time.Duration(slack)
}

func setThreadSlack(slack time.Duration) {
	// A raw call does not wake the monitor. It cannot fail, since Slow has made the same call on every thread.
	_, _, _ = unix.RawSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(slack), 0)
}
