package cli_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/testutil"
)

// runAsProgramEnv makes the test binary a program with the commands below, in a process of its own.
const runAsProgramEnv = "CLI_TEST_PROGRAM"

func program() int {
	writeLines := func(env cli.Env) {
		for i := range 400 { // no more than an Output holds
			fmt.Fprintf(env.Stdout, "%d %s\n", i, strings.Repeat("o", 1<<10))
			fmt.Fprintf(env.Stderr, "%d %s\n", i, strings.Repeat("e", 1<<10))
		}
	}
	command := func(name string, longRunning bool, end func() error) cli.Command {
		return cli.Command{Name: name, LongRunning: longRunning, Setup: func(_ *flag.FlagSet, env cli.Env) cli.Action {
			return func(context.Context, []string) error {
				if name != "crash" { // a crash's output needs a reader that keeps up
					writeLines(env)
				}
				return end()
			}
		}}
	}
	fail := func() error { return errors.New("it broke") }
	return cli.Main(context.Background(), "prog", "1", []cli.Command{
		command("serve", true, fail),
		command("crash", true, func() error {
			go func() { panic("last words") }()
			select {}
		}),
		command("print", false, fail),
	}, cli.OSEnv(), os.Args[1:])
}

// runToExit runs a command of the program and returns its exit state. It fails t if the command hangs.
func runToExit(t *testing.T, command string, stdout, stderr *os.File, environ ...string) *os.ProcessState {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c := exec.CommandContext(ctx, os.Args[0], command)
	c.Env = append(append(os.Environ(), runAsProgramEnv+"=1"), environ...)
	c.Stdout, c.Stderr = stdout, stderr
	err := c.Run()
	require.NoError(t, ctx.Err(), "the command did not exit")
	var exit *exec.ExitError
	require.ErrorAs(t, err, &exit)
	return c.ProcessState
}

func pipe(t *testing.T) (r, w *os.File) {
	t.Helper()
	r, w, err := os.Pipe()
	require.NoError(t, err)
	t.Cleanup(func() { _, _ = r.Close(), w.Close() })
	return r, w
}

// fullPipe returns a full pipe.
func fullPipe(t *testing.T) *os.File {
	t.Helper()
	_, w := pipe(t)
	testutil.FillPipe(t, w)
	return w
}

// journal returns both ends of a socket, and the environment variable with which systemd marks that socket as a
// connection to its journal.
func journal(t *testing.T) (r, w *os.File, environ string) {
	t.Helper()
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	require.NoError(t, err)
	for _, fd := range pair {
		require.NoError(t, syscall.SetNonblock(fd, true))
	}
	r, w = os.NewFile(uintptr(pair[0]), "r"), os.NewFile(uintptr(pair[1]), "w")
	t.Cleanup(func() { _, _ = r.Close(), w.Close() })
	var stat syscall.Stat_t
	require.NoError(t, syscall.Fstat(pair[1], &stat))
	return r, w, fmt.Sprintf("JOURNAL_STREAM=%d:%d", stat.Dev, stat.Ino)
}

func TestAServiceDoesNotBlockOnItsOutput(t *testing.T) {
	reader, brokenPipe := pipe(t)
	require.NoError(t, reader.Close())
	outputs := map[string]*os.File{"the reader hangs": fullPipe(t), "the reader has exited": brokenPipe}
	if runtime.GOOS == "linux" { // macOS has no /dev/full
		full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
		require.NoError(t, err)
		defer full.Close()
		outputs["the disk is full"] = full
	}
	for name, out := range outputs {
		require.Equal(t, cli.ExitFailure, runToExit(t, "serve", out, out).ExitCode(), name)
	}
	// Neither descriptor is open.
	c := exec.CommandContext(t.Context(), "sh", "-c", `exec "$0" serve >&- 2>&-`, os.Args[0])
	c.Env = append(os.Environ(), runAsProgramEnv+"=1")
	var exit *exec.ExitError
	require.ErrorAs(t, c.Run(), &exit)
	require.Equal(t, cli.ExitFailure, exit.ExitCode())
}

// The reader of a command's output may stop early, as head does.
func TestOtherCommandsEndWithTheirReader(t *testing.T) {
	reader, brokenPipe := pipe(t)
	require.NoError(t, reader.Close())
	status, ok := runToExit(t, "print", brokenPipe, nil).Sys().(syscall.WaitStatus)
	require.True(t, ok)
	require.True(t, status.Signaled())
	require.Equal(t, syscall.SIGPIPE, status.Signal())
}

// captureStderr runs a command with w as its standard error, and returns all that arrives at the other end, r.
func captureStderr(t *testing.T, command string, r, w *os.File, environ ...string) string {
	t.Helper()
	all := make(chan string, 1) // 1: what was read
	go func() {
		text, _ := io.ReadAll(r)
		all <- string(text)
	}()
	require.NoError(t, syscall.SetNonblock(int(w.Fd()), false)) // a program normally inherits a blocking descriptor
	runToExit(t, command, nil, w, environ...)
	require.NoError(t, w.Close())
	return <-all
}

func TestFinalOutputIsWrittenBeforeExit(t *testing.T) {
	for command, last := range map[string]string{"serve": "e\nprog: it broke\n", "crash": "panic: last words"} {
		r, w := pipe(t)
		require.True(t, strings.Contains(captureStderr(t, command, r, w), last), "%s to a pipe", command)
		r, w, environ := journal(t)
		require.True(t, strings.Contains(captureStderr(t, command, r, w, environ), last), "%s to the journal", command)
	}
}

// A process that crashes must exit, whether or not its last output is read.
func TestACrashDoesNotBlockOnItsOutput(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only on Linux does a service get a standard error that cannot block")
	}
	require.Equal(t, 2, runToExit(t, "crash", nil, fullPipe(t)).ExitCode())
	_, w, environ := journal(t)
	testutil.FillPipe(t, w)
	require.NoError(t, syscall.SetNonblock(int(w.Fd()), false)) // a program normally inherits a blocking descriptor
	require.Equal(t, 2, runToExit(t, "crash", nil, w, environ).ExitCode())
}
