package nomad_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/nomad/api"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

// patience bounds each command and each wait. It is for a cluster that hangs.
const patience = 4 * time.Minute

// nomadTools returns the folder that cluster/install.sh has filled.
func nomadTools(t *testing.T) string {
	t.Helper()
	tools := os.Getenv("LOGD_TEST_NOMAD_TOOLS")
	if tools == "" {
		t.Skip("make test-nomad installs Nomad, and runs this test")
	}
	return tools
}

// A cluster is a real Nomad with four hosts, and an operator's shell in a copy of deploy/nomad.
type cluster struct {
	t        *testing.T
	enter    string   // runs a command in the cluster's network
	dir      string   // the shell's directory
	exported []string // the export commands that the shell has run
}

func startCluster(t *testing.T) *cluster {
	t.Helper()
	tools := nomadTools(t)
	if _, err := os.Stat("/sys/fs/cgroup/memory"); err != nil || os.Geteuid() != 0 {
		t.Skip("cluster/run.sh needs root and cgroup v1")
	}
	state := t.TempDir()
	c := &cluster{t: t, enter: filepath.Join(state, "enter"), dir: t.TempDir()}
	require.NoError(t, os.Chmod(programs.Dir(), 0o755)) // the tasks' user must reach the programs
	require.NoError(t, os.CopyFS(c.dir, os.DirFS(folder)))
	c.useTheExecDriver()

	run := exec.Command("cluster/run.sh", state, tools, programs.Dir())
	run.Stderr = t.Output()
	input, err := run.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, run.Start())
	t.Cleanup(func() {
		if t.Failed() {
			logEnds(t, state)
		}
		require.NoError(t, input.Close())
		require.NoError(t, run.Wait())
	})
	c.await(`echo "$NOMAD_TOKEN" | nomad acl bootstrap -`, "management")
	c.await("nomad node status | grep -c ready", "4")
	return c
}

// useTheExecDriver takes what only Docker has out of the jobs. Their tasks then run as nobody.
func (c *cluster) useTheExecDriver() {
	onlyDocker := regexp.MustCompile(`(?m)^ +(user|image|network_mode|readonly_rootfs|security_opt) +=.*\n`)
	for job := range variables {
		file := filepath.Join(c.dir, job+".nomad.hcl")
		text := onlyDocker.ReplaceAllString(testutil.ReadFile(c.t, file), "")
		testutil.ReplaceFile(c.t, file, strings.NewReplacer(`"docker"`, `"exec"`, "65532", "65534").Replace(text))
	}
}

// logEnds logs the last lines of Nomad's agents and of all tasks.
func logEnds(t *testing.T, state string) {
	for _, pattern := range []string{"*.log", "node*/lib/nomad/alloc/*/alloc/logs/*.stderr.0"} {
		files, _ := filepath.Glob(filepath.Join(state, pattern))
		for _, file := range files {
			lines := strings.Split(testutil.ReadFile(t, file), "\n")
			t.Logf("%s:\n%s", strings.TrimPrefix(file, state), strings.Join(lines[max(0, len(lines)-15):], "\n"))
		}
	}
}

// try runs a line in the shell, and returns both of its outputs.
func (c *cluster) try(line string) (string, error) {
	script := strings.Join(c.exported, "\n") + "\n" + line
	cmd := exec.CommandContext(testutil.Context(c.t, patience), c.enter, "sh", "-ec", script)
	cmd.Dir = c.dir
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	require.NotContains(c.t, string(out), "PRIVATE KEY", line)
	if err != nil {
		return string(out), fmt.Errorf("%s: %w\n%s", line, err, out)
	}
	return string(out), nil
}

// run runs lines that must succeed, and returns the output of the last one.
func (c *cluster) run(lines ...string) (out string) {
	c.t.Helper()
	for _, line := range lines {
		if strings.HasPrefix(line, "export ") {
			c.exported = append(c.exported, line)
			continue
		}
		var err error
		out, err = c.try(line)
		require.NoError(c.t, err)
	}
	return out
}

// await repeats a line until its output contains a text.
func (c *cluster) await(line, want string) {
	c.t.Helper()
	pause := time.NewTicker(time.Second) // Nomad's command is too large to start more often
	defer pause.Stop()
	testutil.Eventually(c.t, patience, func() error {
		out, err := c.try(line)
		if strings.Contains(out, want) {
			return nil
		}
		<-pause.C
		return fmt.Errorf("%s does not print %q, but %q: %w", line, want, out, err)
	})
}

// edit replaces the first match of a regular expression in one of the shell's files.
func (c *cluster) edit(file, pattern, with string) {
	c.t.Helper()
	path := filepath.Join(c.dir, file)
	text := testutil.ReadFile(c.t, path)
	old := c.find(file, pattern)
	testutil.ReplaceFile(c.t, path, strings.Replace(text, old, with, 1))
}

// find returns the first match of a regular expression in one of the shell's files.
func (c *cluster) find(file, pattern string) string {
	c.t.Helper()
	found := regexp.MustCompile(pattern).FindString(testutil.ReadFile(c.t, filepath.Join(c.dir, file)))
	require.NotEmpty(c.t, found, "%s lacks %s", file, pattern)
	return found
}

// starts returns when each running task of a job has started, by allocation and task.
func (c *cluster) starts(job string) map[string]time.Time {
	c.t.Helper()
	var allocations []api.AllocationListStub
	require.NoError(c.t, json.Unmarshal([]byte(c.run("nomad job allocs -json "+job)), &allocations))
	started := map[string]time.Time{}
	for _, a := range allocations {
		for task, state := range a.TaskStates {
			if state.State == "running" {
				started[a.ID+"/"+task] = state.StartedAt
			}
		}
	}
	return started
}
