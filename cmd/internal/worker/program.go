package worker

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/logd-io/logd/internal/base/files"
)

// Program is the command that runs for each record.
type Program struct {
	Args           []string
	MaxTime        time.Duration // 0: no limit
	Stdout, Stderr io.Writer     // shared by all runs
}

// check returns an error if it can detect, without running the program, that the program cannot be started.
func (p *Program) check() error {
	path, err := exec.LookPath(p.Args[0])
	if err == nil {
		err = checkScript(firstBytes(path))
	}
	if lookup, ok := err.(*exec.Error); ok { //nolint:errorlint // only the outermost error repeats the program's name
		err = lookup.Err
	}
	if err != nil {
		return p.startError(err)
	}
	return nil
}

func (p *Program) startError(err error) error {
	return fmt.Errorf("cannot start %q: %w", p.Args[0], err)
}

// firstBytes returns the first 256 bytes of a file, which the kernel reads to decide how to execute it. It returns nil
// if the file cannot be read.
func firstBytes(path string) []byte {
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer f.Close()
	head, _ := io.ReadAll(io.LimitReader(f, 256)) // if the file is unreadable, starting the program fails later
	return head
}

// checkScript takes the first bytes of a file, and returns an error if the file is text without a usable #! line.
func checkScript(head []byte) error {
	line, _, _ := strings.Cut(string(head), "\n")
	words := strings.Fields(strings.TrimPrefix(line, "#!"))
	switch {
	case files.HasMark(head):
		return errors.New("it begins with a byte order mark (BOM); save it as UTF-8 without one")
	case head == nil, bytes.IndexByte(head, 0) >= 0:
		return nil
	case !strings.HasPrefix(line, "#!") || len(words) == 0:
		return errors.New("a script needs a first line like #!/bin/sh")
	case strings.Contains(line, "\r"):
		return errors.New("its line endings are CRLF or CR; save it with LF")
	}
	_, err := exec.LookPath(words[0])
	isPlainEnv := filepath.Base(words[0]) == "env" && len(words) == 2 && words[1][0] != '-'
	if err == nil && isPlainEnv {
		_, err = exec.LookPath(words[1])
	}
	if err != nil {
		return fmt.Errorf("its interpreter: %w", err)
	}
	return nil
}

// runError is the failure of a program that has started. Its text becomes the reason of a dead letter.
type runError struct {
	cause  error  // an *exec.ExitError, or why the program was killed
	stderr []byte // the last bytes of the program's standard error
}

// Error puts the last line before a long standard error, since a job keeps only the beginning of its reason.
func (e *runError) Error() string {
	text := string(bytes.TrimSpace(e.stderr))
	if i := strings.LastIndexByte(text, '\n') + 1; i > 0 && len(text) > summaryBytes {
		text = text[i:min(len(text), i+summaryBytes)] + "\n\n" + text
	}
	return strings.TrimSuffix(fmt.Sprintf("%v: %s", e.cause, text), ": ")
}

// exitCode returns the code as a shell reports it, which is 128+n after signal n. It returns false if run has killed the program.
func (e *runError) exitCode() (int, bool) {
	exit, ok := errors.AsType[*exec.ExitError](e.cause)
	if !ok {
		return 0, false
	}
	if status, ok := exit.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		return signalExitBase + int(status.Signal()), true
	}
	return exit.ExitCode(), true
}

const signalExitBase = 128

// run runs the program once, and kills it with its children when ctx ends. Any error other than a
// *runError means that it has not started.
func (p *Program) run(ctx context.Context, environ []string, value []byte) error {
	stdin, err := prefilledStdin(value)
	if err != nil {
		return p.startError(err)
	}
	defer stdin.Close()
	if p.MaxTime > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, p.MaxTime, fmt.Errorf("killed after %v (-max-time)", p.MaxTime))
		defer cancel()
	}
	stderr := &tailWriter{to: p.Stderr}
	cmd := exec.CommandContext(ctx, p.Args[0], p.Args[1:]...)
	cmd.Env = environ
	cmd.Stdin = stdin
	cmd.Stdout = p.Stdout
	cmd.Stderr = stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // a group of its own does not get the terminal's Ctrl-C
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = 2 * time.Second // a child in the background may keep the pipes open
	untie, err := startTied(cmd)
	if err != nil {
		return p.startError(err)
	}
	defer untie()
	err = cmd.Wait()
	// The exit code decides. Wait also fails if a child keeps the pipes open, and a finished job would run again.
	if cmd.ProcessState == nil || !cmd.ProcessState.Success() {
		return &runError{cmp.Or(context.Cause(ctx), err), stderr.tail}
	}
	return nil
}

// A dead letter keeps 1,024 bytes of a reason, and a job 128. Both also need space for the exit status.
const (
	tailBytes    = 850 // the end of the standard error
	summaryBytes = 110 // its last line
)

// tailWriter passes bytes on, and keeps the last tailBytes.
type tailWriter struct {
	to   io.Writer
	tail []byte
}

func (t *tailWriter) Write(b []byte) (int, error) {
	t.tail = append(t.tail, b...)
	t.tail = t.tail[max(0, len(t.tail)-tailBytes):]
	_, _ = t.to.Write(b) // a lost message must not fail the record
	return len(b), nil
}

// isClosedPipe reports whether w is a pipe or a socket whose reader has gone.
func isClosedPipe(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	fds := []unix.PollFd{{Fd: int32(f.Fd()), Events: unix.POLLOUT}}
	_, err := unix.Poll(fds, 0)
	return err == nil && fds[0].Revents&(unix.POLLERR|unix.POLLHUP) != 0
}
