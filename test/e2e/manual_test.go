package e2e_test

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/test/harness"
)

// TestSystemManual types each page's commands as they are written, in a network of its own with the default ports.
//
//	sh dev             runs in the page's shell, and must succeed
//	sh dev fails       must fail
//	sh dev background  keeps running in a terminal of that name
//	sh dev server      likewise
//	<!-- test: press Ctrl-C in server -->
//
// A text block after one of these shows the shell's whole output, or some lines of the terminal. A page with a server
// block begins in a fresh checkout, with nothing built. The others begin in an empty folder, beside a new logd serve.
//
//docs:run README.md dev, dev server, dev background
//docs:run docs/*.md dev, dev fails, dev background, dev server
//docs:run docs/*/*.md dev, dev fails, dev background, dev server
//docs:run pkg/audit/DESIGN.md dev
func TestSystemManual(t *testing.T) {
	suite.Join(t, "system")
	t.Parallel()
	tools := toolsMark + "=" + filepath.Dir(clientTool(t, "grpcurl"))
	for _, doc := range repoFiles(t, ".md") {
		blocks := docBlocks(t, doc)
		if !slices.ContainsFunc(blocks, func(b docBlock) bool { return strings.HasPrefix(b.info+" ", "sh dev ") }) {
			continue
		}
		t.Run(strings.ReplaceAll(doc, "/", "_"), func(t *testing.T) {
			t.Parallel()
			if !inOwnNetwork(t, tools) {
				return
			}
			require.NoError(t, harness.IP("link set lo up"))
			if doc == "README.md" { // as on macOS; the tutorial runs logd dev with all of 127.0.0.0/8
				require.NoError(t, harness.IP("address flush dev lo"))
				require.NoError(t, harness.IP("address add 127.0.0.1/32 dev lo"))
			}
			d := newDesk(t, slices.ContainsFunc(blocks, func(b docBlock) bool { return b.info == "sh dev server" }))
			for i, b := range blocks {
				var shown []string
				if i+1 < len(blocks) && blocks[i+1].info == "text" {
					shown = blocks[i+1].body
				}
				d.follow(fmt.Sprintf("%s:%d", doc, b.line), b, shown)
			}
		})
	}
}

// desk is what the reader of a page has: one shell, and a terminal for each command that keeps running.
type desk struct {
	*machine
	scratch   string // a folder for the test's own files
	shell     io.Writer
	exitCodes *bufio.Reader
	terminals map[string]*terminal
}

type terminal struct {
	cmd    *exec.Cmd
	keys   io.Writer
	screen string // the file with its output
}

func newDesk(t *testing.T, fromCheckout bool) *desk {
	d := &desk{machine: newMachine(t), scratch: t.TempDir(), terminals: map[string]*terminal{}}
	d.dir = t.TempDir()
	if fromCheckout {
		d.path = filepath.Dir(clientTool(t, "grpcurl")) + ":" + os.Getenv("PATH") // it lacks the programs, which the page builds
		for _, file := range repoFiles(t, "") {
			to := filepath.Join(d.dir, file)
			require.NoError(t, os.MkdirAll(filepath.Dir(to), 0o700))
			require.NoError(t, os.WriteFile(to, []byte(testutil.ReadFile(t, filepath.Join(repo, file))), 0o600))
		}
	} else {
		d.start("logd serve -data-dir " + filepath.Join(d.scratch, "data"))
		d.until("logd serve is ready", func() error { return d.command("logd topic list").Run() })
	}
	// On a terminal, curl shows no progress meter either.
	require.NoError(t, os.WriteFile(filepath.Join(d.scratch, ".curlrc"), []byte("no-progress-meter\n"), 0o600))
	cmd := d.command("CURL_HOME=" + d.scratch + " no_proxy='*' exec bash")
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	d.exitCodes = bufio.NewReader(out)
	d.shell, err = cmd.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the end of the test's context kills it
	return d
}

// openTerminal runs commands in a pseudo-terminal, which script(1) provides, until the test ends.
func (d *desk) openTerminal(commands string) *terminal {
	screen, err := os.CreateTemp(d.scratch, "screen")
	require.NoError(d.t, err)
	defer screen.Close()
	cmd := d.command(`SHELL=/bin/bash exec script -qefc "$COMMANDS" /dev/null`)
	cmd.Env, cmd.Stdout = append(os.Environ(), "COMMANDS="+commands), screen
	keys, err := cmd.StdinPipe()
	require.NoError(d.t, err)
	term := &terminal{cmd, keys, screen.Name()}
	// Killing script would only send SIGHUP, at which a server reloads.
	cmd.Cancel, cmd.WaitDelay = func() error { return term.press("Ctrl-C") }, waitTimeout
	require.NoError(d.t, cmd.Start())
	d.t.Cleanup(func() { _ = cmd.Wait() }) // the page may have ended it
	return term
}

func (t *terminal) press(key string) error {
	_, err := io.WriteString(t.keys, strings.ReplaceAll(key, "Ctrl-C", "\x03"))
	return err
}

// follow does what a block says, and compares the output with the shown lines.
func (d *desk) follow(where string, b docBlock, shown []string) {
	script := strings.Join(b.body, "\n")
	switch b.info {
	case "sh dev", "sh dev fails":
		out, ok := d.enter(script)
		d.t.Logf("%s\n%s", where, out)
		require.Equal(d.t, b.info == "sh dev", ok, "%s: whether the commands succeed", where)
		if err := matchWholeOutput(shown, out); err != nil {
			d.t.Errorf("%s: %v", where, err)
		}
	case "sh dev server", "sh dev background":
		term := d.openTerminal(script)
		d.terminals[strings.TrimPrefix(b.info, "sh dev ")] = term
		d.watch(where, term, shown)
	case "test":
		var key, name string
		_, err := fmt.Sscanf(script, "press %s in %s", &key, &name)
		require.NoError(d.t, err, where)
		require.Contains(d.t, d.terminals, name, where)
		term := d.terminals[name]
		require.NoError(d.t, term.press(key), where)
		if key == "Ctrl-C" {
			require.NoError(d.t, term.cmd.Wait(), "%s\n%s", where, testutil.ReadFile(d.t, term.screen))
		}
		d.watch(where, term, shown)
	}
}

// enter runs a script in the shell. It returns the output, and whether every command succeeded.
func (d *desk) enter(script string) (output string, ok bool) {
	file := filepath.Join(d.scratch, "output")
	fmt.Fprintf(d.shell, "exit_code=0; trap 'exit_code=$?' ERR\n{\n%s\n} </dev/null >%s 2>&1\necho $exit_code\n", script, file)
	code, err := d.exitCodes.ReadString('\n')
	output = testutil.ReadFile(d.t, file)
	require.NoError(d.t, err, "the shell has ended during\n%s\n%s", script, output)
	return output, code == "0\n"
}

// watch waits until a terminal has printed the shown lines. It allows for a build.
func (d *desk) watch(where string, term *terminal, shown []string) {
	require.NoError(d.t, harness.Within(d.ctx, 4*time.Minute, where, func() error {
		return matchOutput(shown, testutil.ReadFile(d.t, term.screen))
	}))
	d.t.Logf("%s\n%s", where, testutil.ReadFile(d.t, term.screen))
}

// matchWholeOutput compares output with the lines that a page shows, apart from spacing. "…" stands for any text, and
// on a line of its own for any lines. A page may leave the output out, unless it is an HTTP error: curl exits with 0.
func matchWholeOutput(shown []string, output string) error {
	if shown == nil && !strings.Contains(output, `{"code":`) {
		return nil
	}
	squeeze := func(text string) (lines string) {
		for line := range strings.Lines(text) {
			if words := strings.Fields(line); len(words) > 0 {
				lines += "\n" + strings.Join(words, " ")
			}
		}
		return strings.ReplaceAll(lines, `, "`, `,"`) // protojson varies this space between builds
	}
	want := strings.Join(shown, "\n")
	pattern := regexp.MustCompile(`(?m)\n…$`).ReplaceAllString(regexp.QuoteMeta(squeeze(want)), `(\n.*)*`)
	if !regexp.MustCompile("^" + strings.ReplaceAll(pattern, "…", ".*") + "$").MatchString(squeeze(output)) {
		return fmt.Errorf("the page shows\n%s\nbut the output is\n%s", want, output)
	}
	return nil
}
