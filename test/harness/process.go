package harness

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
)

// Process is a program that can be killed and started again with the same arguments. All its runs
// append to one log file.
type Process struct {
	Name string
	Path string
	Args []string
	Env  []string // added to the environment of this process
	Log  string   // the file for its output

	mu   sync.Mutex
	cmd  *exec.Cmd     // guarded by mu; nil before the first Start
	done chan struct{} // guarded by mu; closed when cmd has been waited for
	seen *exec.Cmd     // guarded by mu; the last run whose end Wait has reported
}

// Start runs the program. It fails if the program runs already.
func (p *Process) Start() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cmd != nil && p.isRunning() {
		return fmt.Errorf("start %s: it is running already", p.Name)
	}
	if err := os.MkdirAll(filepath.Dir(p.Log), 0o700); err != nil {
		return err
	}
	out, err := os.OpenFile(p.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("start %s: %w", p.Name, err)
	}
	defer out.Close()
	cmd := exec.Command(p.Path, p.Args...)
	cmd.Stdout, cmd.Stderr = out, out
	cmd.Env = append(os.Environ(), p.Env...)
	// The process ends with the test, however that ends.
	cmd.SysProcAttr = childAttr()
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start %s: %w", p.Name, err)
	}
	done := make(chan struct{})
	p.cmd, p.done = cmd, done
	go func() { // joined by Wait through done
		_ = cmd.Wait()
		close(done)
	}()
	return nil
}

func (p *Process) isRunning() bool { return !wait.IsClosed(p.done) }

// IsRunning reports whether the process was started and has not ended.
func (p *Process) IsRunning() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.cmd != nil && p.isRunning()
}

// shouldRun reports whether the process was started, and no call of Kill, Stop or Wait has seen its end.
func (p *Process) shouldRun() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.cmd != p.seen
}

// Signal sends sig to the process. If it is not running, the error is [os.ErrProcessDone].
func (p *Process) Signal(sig syscall.Signal) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cmd == nil || !p.isRunning() {
		return fmt.Errorf("signal %s: %w", p.Name, os.ErrProcessDone)
	}
	return p.cmd.Process.Signal(sig)
}

// Kill ends the process with SIGKILL and waits for its end.
func (p *Process) Kill() error {
	if err := p.Signal(syscall.SIGKILL); err != nil {
		return err
	}
	_, err := p.Wait(context.Background())
	return err
}

// Close kills a process that should still run. If it has ended, the error shows the end of its log.
func (p *Process) Close() error {
	if !p.IsRunning() {
		return fmt.Errorf("%s has ended by itself; the end of its log:\n%s", p.Name, p.Tail(20))
	}
	return p.Kill()
}

// Stop sends SIGTERM and waits for the end of the process. If ctx ends first, Stop kills the
// process and returns an error.
func (p *Process) Stop(ctx context.Context) error {
	if err := p.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	code, err := p.Wait(ctx)
	if err != nil {
		return errors.Join(fmt.Errorf("stop %s: %w", p.Name, err), p.Kill())
	}
	if code != 0 {
		return fmt.Errorf("stop %s: exit code %d:\n%s", p.Name, code, p.Tail(20))
	}
	return nil
}

// Wait blocks until the process has ended, and returns its exit code, or -1 if a signal ended it.
func (p *Process) Wait(ctx context.Context) (code int, err error) {
	p.mu.Lock()
	cmd, done := p.cmd, p.done
	p.mu.Unlock()
	if cmd == nil {
		return 0, fmt.Errorf("wait for %s: it was never started", p.Name)
	}
	select {
	case <-done:
		p.mu.Lock()
		defer p.mu.Unlock()
		p.seen = cmd
		return cmd.ProcessState.ExitCode(), nil
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
}

// PID returns the process id of the last run, or 0 if there was none.
func (p *Process) PID() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cmd == nil {
		return 0
	}
	return p.cmd.Process.Pid
}

// Memory returns the resident memory of the process in bytes.
func (p *Process) Memory() (int64, error) {
	return residentMemory(p.PID())
}

// PeakMemory returns the highest resident memory that the process has had, in bytes.
func (p *Process) PeakMemory() (int64, error) {
	return peakMemory(p.PID())
}

// OwnMemory returns the anonymous resident memory of the process in bytes. That excludes its executable and other
// mapped files.
func (p *Process) OwnMemory() (int64, error) {
	return ownMemory(p.PID())
}

// CPU returns the user and system time that the running process has used.
func (p *Process) CPU() (time.Duration, error) {
	return CPU(p.PID())
}

// CPU returns the user and system time that the process pid has used.
func CPU(pid int) (time.Duration, error) { return cpuTime(pid) }

// Tail returns the end of the process's output, at most n lines.
func (p *Process) Tail(n int) string {
	f, err := os.Open(p.Log)
	if err != nil {
		return err.Error()
	}
	defer f.Close()
	const maxBytes = 64 << 10
	if st, err := f.Stat(); err == nil && st.Size() > maxBytes {
		_, _ = f.Seek(-maxBytes, io.SeekEnd)
	}
	b, err := io.ReadAll(f)
	if err != nil {
		return err.Error()
	}
	lines := bytes.Split(bytes.TrimRight(b, "\n"), []byte("\n"))
	if len(lines) > n {
		lines = lines[len(lines)-n:]
	}
	return string(bytes.Join(lines, []byte("\n")))
}
