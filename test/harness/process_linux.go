package harness

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

func childAttr() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

// cpuTime returns the CPU time of all threads of a process. It reads the CPU clock, which counts
// nanoseconds, while /proc counts ticks of 10 ms. It computes the number of the clock as
// clock_getcpuclockid(3) does.
func cpuTime(pid int) (time.Duration, error) {
	const cpuClockSched = 2
	var ts unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|cpuClockSched), &ts); err != nil {
		return 0, fmt.Errorf("CPU clock of process %d: %w", pid, err)
	}
	return time.Duration(ts.Nano()), nil
}

// memory returns a field of /proc/<pid>/status, converted from KiB to bytes.
func memory(pid int, what string) (int64, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(b)) {
		var kib int64
		if _, err := fmt.Sscanf(line, what+": %d kB", &kib); err == nil {
			return kib << 10, nil
		}
	}
	return 0, fmt.Errorf("process %d reports no %s", pid, what)
}

// residentMemory returns the resident memory of a process, and peakMemory its maximum.
func residentMemory(pid int) (int64, error) { return memory(pid, "VmRSS") }
func peakMemory(pid int) (int64, error)     { return memory(pid, "VmHWM") }

// ownMemory returns the anonymous resident memory of a process. That excludes its executable and other mapped files.
func ownMemory(pid int) (int64, error) { return memory(pid, "RssAnon") }
