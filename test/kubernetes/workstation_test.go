package kubernetes_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

// patience limits each command and each wait. It only catches a hang.
const patience = 6 * time.Minute

// workstation runs an operator's commands, in a folder with a copy of deploy.
type workstation struct {
	t        *testing.T
	dir      string
	shell    []string // the words before a script
	exports  string   // the line that has set variables
	forwards []func() // each ends a kubectl port-forward
}

func newWorkstation(t *testing.T, bin string, enter ...string) *workstation {
	w := &workstation{t: t, dir: t.TempDir()}
	w.shell = slices.Concat(enter, []string{"env", "PATH=" + bin + ":" + os.Getenv("PATH"), "bash", "-e", "-o", "pipefail", "-c"})
	require.NoError(t, os.CopyFS(filepath.Join(w.dir, "deploy"), os.DirFS(repo+"/deploy")))
	t.Cleanup(w.stopForwards)
	return w
}

func (w *workstation) command(ctx context.Context, line string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, w.shell[0], slices.Concat(w.shell[1:], []string{w.exports + line})...)
	cmd.Dir = w.dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}

// try returns a command's standard output.
func (w *workstation) try(line string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	var stderr strings.Builder
	cmd := w.command(ctx, line)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s%s", line, err, out, &stderr)
	}
	return string(out), nil
}

func (w *workstation) run(line string) string {
	w.t.Helper()
	out, err := w.try(line)
	require.NoError(w.t, err)
	return out
}

// query decodes the JSON that a command prints.
func query[T any](w *workstation, line string) (result T, _ error) {
	out, err := w.try(line)
	if err != nil {
		return result, err
	}
	err = json.Unmarshal([]byte(out), &result)
	return result, err
}

// forward runs a kubectl port-forward as in a second terminal, and returns when it listens.
func (w *workstation) forward(line string) {
	w.t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	w.forwards = append(w.forwards, func() {
		cancel()
		<-done
	})
	reader, writer := io.Pipe()
	cmd := w.command(ctx, line)
	cmd.Stdout = writer
	cmd.Stderr = writer
	go func() { writer.CloseWithError(cmd.Run()) }()
	lines := bufio.NewScanner(reader)
	lines.Scan()
	first := lines.Text()
	go func() { // ends with the command
		defer close(done)
		for lines.Scan() {
			if strings.Contains(lines.Text(), "error") {
				w.t.Logf("%s: %s", line, lines.Text())
			}
		}
	}()
	require.Contains(w.t, first, "Forwarding from 127.0.0.1", line)
}

func (w *workstation) stopForwards() {
	for _, stop := range w.forwards {
		stop()
	}
	w.forwards = nil
}

// await waits until check returns nil.
func (w *workstation) await(check func() error) {
	w.t.Helper()
	deadline := time.Now().Add(patience)
	for err := check(); err != nil; err = check() {
		require.True(w.t, time.Now().Before(deadline), "after %v: %v", patience, err)
		reason, _, _ := strings.Cut(err.Error(), "\n")
		w.t.Log("waiting:", reason)
		time.Sleep(5 * time.Second)
	}
}

func (w *workstation) write(name, text string) {
	w.t.Helper()
	path := filepath.Join(w.dir, name)
	require.NoError(w.t, os.MkdirAll(filepath.Dir(path), 0o700))
	require.NoError(w.t, os.WriteFile(path, []byte(text), 0o600))
}

// edit replaces a text that the file must have.
func (w *workstation) edit(name, old, replacement string) {
	w.t.Helper()
	text := testutil.ReadFile(w.t, filepath.Join(w.dir, name))
	require.Contains(w.t, text, old, name)
	w.write(name, strings.ReplaceAll(text, old, replacement))
}
