//go:build linux && (amd64 || arm64)

package sysmon

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

// inChild runs the test f in a process of its own, whose threads begin with that slack.
func inChild(t *testing.T, slack time.Duration, f func()) {
	t.Helper()
	if os.Getenv("SYSMON_TEST_CHILD") != "" {
		f()
		return
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer setThreadSlack(threadSlack())
	setThreadSlack(slack)
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run", "^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), "SYSMON_TEST_CHILD=1")
	testutil.CombinedOutput(t, cmd)
}

// hasCgo reports whether the runtime refuses calls on all threads, as it does with the race detector.
func hasCgo() bool {
	_, _, errno := syscall.AllThreadsSyscall(syscall.SYS_GETPID, 0, 0, 0)
	return errno == syscall.ENOTSUP
}

// slowedThreads counts the threads with the monitor's timer slack. ok is false if the process lacks the privilege to
// read a thread's slack.
func slowedThreads(t *testing.T) (n int, ok bool) {
	t.Helper()
	threads, err := os.ReadDir("/proc/self/task")
	require.NoError(t, err)
	for _, thread := range threads {
		slack, err := os.ReadFile("/proc/" + thread.Name() + "/timerslack_ns")
		if errors.Is(err, fs.ErrPermission) {
			return 0, false
		}
		require.NoError(t, err)
		if strings.TrimSpace(string(slack)) == strconv.Itoa(int(monitorSlack)) {
			n++
		}
	}
	return n, true
}

func TestSlowSparesTheThreadsThatRunGoroutines(t *testing.T) {
	inChild(t, defaultSlack, func() {
		runtime.GOMAXPROCS(2)
		var mu sync.Mutex
		var idle []int // guarded by mu
		for range 3 {  // each round adds threads
			onIdleThreads(func() {
				mu.Lock()
				defer mu.Unlock()
				idle = append(idle, syscall.Gettid())
			})
		}
		Slow()
		require.Equal(t, !hasCgo(), IsSlowed())
		var late atomic.Int32
		onIdleThreads(func() {
			if slices.Contains(idle, syscall.Gettid()) && threadSlack() != defaultSlack {
				late.Add(1)
			}
		})
		require.LessOrEqual(t, int(late.Load()), 1+runtime.GOMAXPROCS(0), "only threads that were polling or looking for work keep the monitor's slack")
	})
}

func TestSlowReachesAThreadThatRunsNoGoroutines(t *testing.T) {
	if _, ok := slowedThreads(t); !ok || hasCgo() {
		t.Skip("needs CAP_SYS_NICE to see the slack of other threads, and a build without cgo")
	}
	inChild(t, defaultSlack, func() {
		Slow()
		n, _ := slowedThreads(t)
		require.Positive(t, n)
	})
}

func TestRestoreThreadUndoesAnInheritedSlack(t *testing.T) {
	inChild(t, defaultSlack, func() {
		isSlowed.Store(true)
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		setThreadSlack(monitorSlack)
		RestoreThread()
		require.Equal(t, defaultSlack, threadSlack())
	})
}

func TestTheOperatorsSlackStays(t *testing.T) {
	const chosen = 49 * time.Microsecond
	inChild(t, chosen, func() {
		Slow()
		require.False(t, IsSlowed())
		var changed atomic.Int32
		onIdleThreads(func() {
			if RestoreThread(); threadSlack() != chosen {
				changed.Add(1)
			}
		})
		require.Zero(t, changed.Load())
	})
}
