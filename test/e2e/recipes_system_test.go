package e2e_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/test/harness"
)

// recipeUser follows a guide in the root of the checkout, beside its own logd serve.
type recipeUser struct {
	*testing.T
	ctx    context.Context
	addr   string
	env    []string
	server *harness.Process
}

// newRecipeUser skips the test unless the script needs succeeds.
func newRecipeUser(t *testing.T, needs string) *recipeUser {
	u := &recipeUser{T: t, ctx: testutil.Context(t, 5*time.Minute), addr: testutil.UnusedAddr(t)}
	python := filepath.Join(os.Getenv(toolsMark), "_scripts", "bin") // make installs psycopg there
	u.env = []string{"PATH=" + bin + ":" + python + ":" + os.Getenv("PATH"), "LOGD_ADDR=" + u.addr, "no_proxy=*"}
	if err := u.command(needs + "; command -v curl; command -v jq").Run(); err != nil {
		t.Skipf("SKIPPED: the test needs curl, jq and %q: %v", needs, err)
	}
	u.server = u.start("logd serve -ports-admin 0 -listen " + u.addr + " -data-dir " + t.TempDir())
	u.awaitLog(u.server, "logd serve running!", 1)
	return u
}

func (u *recipeUser) shellArgs(script string) []string {
	return []string{"-ec", "cd " + repo + "\n" + strings.ReplaceAll(script, "localhost:8410", u.addr)}
}

func (u *recipeUser) command(script string) *exec.Cmd {
	cmd := exec.CommandContext(u.ctx, "sh", u.shellArgs(script)...)
	cmd.Env = append(os.Environ(), u.env...)
	return cmd
}

func (u *recipeUser) run(script string) string {
	u.Helper()
	return strings.TrimSpace(testutil.Output(u, u.command(script)))
}

// start runs a command until the test ends.
func (u *recipeUser) start(command string) *harness.Process {
	p := &harness.Process{Name: command, Path: "sh", Args: u.shellArgs("exec " + command), Env: slices.Clone(u.env), Log: filepath.Join(u.TempDir(), "log")}
	require.NoError(u, p.Start())
	u.Cleanup(func() {
		_ = p.Kill() // it may have ended
		if u.Failed() {
			u.Logf("%s:\n%s", command, p.Tail(30))
		}
	})
	return p
}

// crash kills a process with SIGKILL, and starts it again.
func (u *recipeUser) crash(p *harness.Process) {
	u.Helper()
	require.NoError(u, p.Kill())
	require.NoError(u, p.Start())
}

// await repeats a script until it prints the lines.
func (u *recipeUser) await(script string, lines ...string) {
	u.Helper()
	testutil.Eventually(u, time.Minute, func() error {
		out, _ := u.command(script).CombinedOutput() // the output decides
		return matchOutput(lines, string(out))
	})
}

func (u *recipeUser) countInLog(p *harness.Process, text string) int {
	return strings.Count(testutil.ReadFile(u, p.Log), text)
}

func (u *recipeUser) awaitLog(p *harness.Process, text string, times int) {
	u.Helper()
	testutil.Eventually(u, time.Minute, func() error {
		if n := u.countInLog(p, text); n < times {
			return fmt.Errorf("%s has printed %q %d times, not %d", p.Name, text, n, times)
		}
		return nil
	})
}

// follow runs chapters of a guide, and returns the program that they start. The code that they show must be in source.
//
//docs:run examples/outbox/README.md recipe, recipe background, recipe until
//docs:run examples/workers/README.md recipe, recipe background
func (u *recipeUser) follow(doc, source string, chapters ...string) (program *harness.Process) {
	var watch string // the script whose output the next text block shows
	for _, b := range docBlocks(u.T, doc) {
		if !slices.Contains(chapters, b.chapter) {
			continue
		}
		body := strings.Join(b.body, "\n")
		switch b.info {
		case "sh recipe":
			u.run(body)
		case "sh recipe background":
			program = u.start(body)
			watch = "cat " + program.Log
		case "sh recipe until":
			watch = body
		case "text":
			u.await(watch, b.body...)
		default:
			require.Contains(u, testutil.ReadFile(u, filepath.Join(repo, source)), body)
		}
	}
	require.NotNil(u, program, "%s starts no program in %q", doc, chapters)
	return program
}
