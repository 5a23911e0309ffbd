//go:build linux && (amd64 || arm64)

package blocking

import (
	"bytes"
	"crypto/rand"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/logd-io/logd/internal/sysmon"
)

func TestMain(m *testing.M) {
	isNeeded = func() bool { return true } // also with the race detector, which keeps the usual monitor
	m.Run()
}

const fileBytes = 4<<20 + 17

func open(t *testing.T, name string, flag int) *os.File {
	t.Helper()
	f, err := os.OpenFile(name, flag, 0o600)
	require.NoError(t, err)
	t.Cleanup(func() { _ = f.Close() }) // a test may have closed it
	return f
}

// randomFile returns a synced file of fileBytes.
func randomFile(t *testing.T) *os.File {
	t.Helper()
	f := open(t, filepath.Join(t.TempDir(), "f"), os.O_RDWR|os.O_CREATE)
	data := make([]byte, fileBytes)
	_, _ = rand.Read(data) // it never fails
	_, err := f.Write(data)
	require.NoError(t, err)
	require.NoError(t, Fdatasync(int(f.Fd())))
	return f
}

// compare requires that ReadAt has the results of the standard library, and returns the error.
func compare(t *testing.T, f *os.File, size int, off int64) error {
	t.Helper()
	got, want := make([]byte, size), make([]byte, size)
	n, err := ReadAt(f, got, off)
	wantN, wantErr := f.ReadAt(want, off)
	require.Equal(t, wantErr, err, "%d bytes at %d", size, off)
	require.True(t, bytes.Equal(want[:wantN], got[:n]), "%d bytes at %d", size, off)
	return err
}

func TestReadAtWithAllSomeAndNoBytesInThePageCache(t *testing.T) {
	f := randomFile(t)
	for _, cached := range []int64{fileBytes, 2 << 20, 0} {
		for _, off := range []int64{-1, 0, 4095, 2<<20 - 1, fileBytes - 1, fileBytes, fileBytes + 1, math.MaxInt64} {
			for _, size := range []int{0, 1, 8193, fileBytes} {
				require.NoError(t, unix.Fadvise(int(f.Fd()), cached, 0, unix.FADV_DONTNEED))
				_ = compare(t, f, size, off) // the helper has already checked the error
			}
		}
	}
}

func TestReadAtWithoutSupportForNonBlockingReads(t *testing.T) {
	require.NoError(t, compare(t, open(t, "/proc/self/cmdline", os.O_RDONLY), 4, 1))
}

func TestErrorsReachTheCaller(t *testing.T) {
	defer func(before func() bool) { isNeeded = before }(isNeeded)
	for name, isSlowed := range map[string]bool{"usual monitor": false, "slowed monitor": true} {
		isNeeded = func() bool { return isSlowed }
		t.Run(name, testErrors)
	}
}

func testErrors(t *testing.T) {
	f := randomFile(t)
	require.ErrorIs(t, compare(t, open(t, f.Name(), os.O_WRONLY), 1, 0), syscall.EBADF)
	require.ErrorIs(t, compare(t, open(t, t.TempDir(), os.O_RDONLY), 1, 0), syscall.EISDIR)
	require.NoError(t, f.Close())
	require.ErrorIs(t, compare(t, f, 1, 0), os.ErrClosed)
	require.ErrorIs(t, Fdatasync(int(f.Fd())), syscall.EBADF)
	require.ErrorIs(t, Fdatasync(int(open(t, os.DevNull, os.O_WRONLY).Fd())), syscall.EINVAL)
}

// The system call fails at once, so the runtime's monitor (sysmon) has no time to take the processor away. If the other
// goroutine runs, Fdatasync itself has released the processor.
func TestAWaitingGoroutineRunsDuringASyncUnlessSyncsAreShort(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	defer func(before *syncPolicy) { syncs = before }(syncs)
	syncs = newSyncPolicy()
	const tries = 200
	runsDuringSyncs := func() (n int) {
		for range tries {
			ran := make(chan struct{}, 1)
			go func() { ran <- struct{}{} }()
			_ = Fdatasync(-1)
			n += len(ran)
			<-ran
		}
		return n
	}
	require.Greater(t, runsDuringSyncs(), tries/2) // the scheduler sometimes prefers the caller
	syncs.average.Store(0)
	require.Less(t, runsDuringSyncs(), tries/2)
	syncs.hurriedUntil.Store(math.MaxInt64)
	require.Greater(t, runsDuringSyncs(), tries/2)
}

// growStack grows the caller's stack so far that the garbage collector would later shrink it, which moves it.
func growStack(depth int) byte {
	var frame [1024]byte
	if depth > 0 {
		frame[depth] = growStack(depth - 1)
	}
	return frame[depth/2]
}

// A disk that hangs must not stop the process, since its watchdog has to run. A garbage collection stops all
// goroutines, so it must not wait for the blocked call.
func TestGarbageCollectionRunsDuringACall(t *testing.T) {
	t.Run("released processor", func(t *testing.T) { testCollectionDuringCall(t, release) })
	t.Run("kept processor", func(t *testing.T) { testCollectionDuringCall(t, keep) })
}

func testCollectionDuringCall(t *testing.T, processor handling) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	var pipe [2]int
	require.NoError(t, unix.Pipe(pipe[:]))
	defer func() { _, _ = unix.Close(pipe[0]), unix.Close(pipe[1]) }()
	calling, read := make(chan struct{}), make(chan string)
	go func() {
		var onStack [8]byte
		growStack(256)
		close(calling)
		n, _ := call(processor, unix.SYS_READ, uintptr(pipe[0]), unsafe.Pointer(&onStack), uintptr(len(onStack)), 0)
		read <- string(onStack[:max(n, 0)])
	}()
	<-calling
	for range 5 {
		runtime.GC()
	}
	_, err := unix.Write(pipe[1], []byte("intact"))
	require.NoError(t, err)
	require.Equal(t, "intact", <-read)
}

// BenchmarkSlowCalls makes 16 calls of 1 ms at once on two processors, with the monitor slowed as in a server.
func BenchmarkSlowCalls(b *testing.B) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	sysmon.Slow()
	for name, sleep := range map[string]func(){
		"ordinary": func() { _ = unix.Nanosleep(&millisecond, nil) },
		"blocking": func() { _, _ = call(release, unix.SYS_NANOSLEEP, uintptr(unsafe.Pointer(&millisecond)), nil, 0, 0) },
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				var calls sync.WaitGroup
				for range 16 {
					calls.Go(sleep)
				}
				calls.Wait()
			}
		})
	}
}

// millisecond is global, so that its address stays valid as a number.
var millisecond = unix.NsecToTimespec(int64(time.Millisecond))

func TestASyncUndoesAnInheritedSlack(t *testing.T) {
	if sysmon.Slow(); !sysmon.IsSlowed() {
		t.Skip("needs a build without cgo, and the usual timer slack")
	}
	f := randomFile(t)
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	require.NoError(t, unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(4*time.Millisecond), 0, 0, 0))
	require.NoError(t, Fdatasync(int(f.Fd())))
	slack, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	require.NoError(t, err)
	require.Equal(t, 50*time.Microsecond, time.Duration(slack))
}
