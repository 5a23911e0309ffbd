//go:build amd64 || arm64

package procs

import (
	"os"
	"os/signal"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// ringSignal is the signal of the clock's timer. Go ignores it when no channel asks for it.
const ringSignal = unix.SIGVTALRM

// sigevent is the kernel's struct sigevent.
type sigevent struct {
	_      uint64 // a value for the signal handler
	signal int32
	_      int32 // how to notify; 0 is SIGEV_SIGNAL
	_      [48]byte
}

// processClock is the kernel's CPU clock of this process, with a timer on it.
type processClock struct{ timer int32 }

// openClock returns the clock, which the caller closes.
func openClock() (*processClock, error) {
	c, event := new(processClock), sigevent{signal: int32(ringSignal)}
	_, _, errno := unix.Syscall(unix.SYS_TIMER_CREATE, unix.CLOCK_PROCESS_CPUTIME_ID,
		uintptr(unsafe.Pointer(&event)), uintptr(unsafe.Pointer(&c.timer))) //nolint:gosec // x/sys has no wrapper
	if errno != 0 {
		return nil, errno
	}
	return c, nil
}

func (c *processClock) used() time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &t) // cannot fail, since the clock has a timer
	return time.Duration(t.Nano())
}

func (c *processClock) ringEvery(span time.Duration) (rings <-chan os.Signal, stop func()) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, ringSignal)
	c.setTimer(span)
	return signals, func() {
		c.setTimer(0)
		signal.Stop(signals)
	}
}

// setTimer makes the timer fire after each span. A span of 0 stops it. The call cannot fail for a timer that exists.
func (c *processClock) setTimer(span time.Duration) {
	t := unix.NsecToTimespec(int64(span))
	spec := unix.ItimerSpec{Interval: t, Value: t}
	_, _, _ = unix.Syscall6(unix.SYS_TIMER_SETTIME, uintptr(c.timer), 0, uintptr(unsafe.Pointer(&spec)), 0, 0, 0) //nolint:gosec // x/sys has no wrapper
}

func (c *processClock) close() { _, _, _ = unix.Syscall(unix.SYS_TIMER_DELETE, uintptr(c.timer), 0, 0) }
