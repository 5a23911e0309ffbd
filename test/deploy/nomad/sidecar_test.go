package nomad_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

// A copiedJob is the job that the reader of docs/sidecar/README.md runs.
type copiedJob struct {
	file    string
	vars    []string                     // the job's variables, as name=value
	secrets map[string]map[string]string // the items of the Nomad variables, by path
}

// followTheSidecarPage runs the page's commands for Nomad in a copy of deploy/nomad. It records the commands of nomad
// itself, which need a cluster.
func followTheSidecarPage(t *testing.T) copiedJob {
	t.Helper()
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, os.DirFS(folder)))
	lines := []string{regexp.MustCompile(`(?m)^logd init .*$`).FindString(testutil.ReadFile(t, repo+"/docs/ops/nomad.md"))}
	page := testutil.ReadFile(t, repo+"/docs/sidecar/README.md")
	for _, block := range regexp.MustCompile("(?s)\n```sh nomad\n(.*?)\n```").FindAllStringSubmatch(page, -1) {
		lines = append(lines, strings.Split(block[1], "\n")...)
	}
	job := copiedJob{secrets: map[string]map[string]string{}}
	for _, line := range lines {
		words := strings.Fields(line)
		switch {
		case strings.HasPrefix(line, "nomad var put -force "):
			items := map[string]string{}
			for _, item := range words[5:] {
				key, file, _ := strings.Cut(item, "=@")
				items[key] = testutil.ReadFile(t, filepath.Join(dir, file))
			}
			job.secrets[words[4]] = items
		case strings.HasPrefix(line, "nomad job run -var "):
			require.Len(t, words, 6, line)
			job.vars = words[4:5]
			job.file = filepath.Join(dir, words[5])
		default:
			cmd := exec.CommandContext(t.Context(), "/bin/sh", "-ec", line)
			cmd.Dir, cmd.Env = dir, []string{"PATH=" + programs.Dir() + ":" + os.Getenv("PATH")}
			testutil.Output(t, cmd)
		}
	}
	return job
}

//docs:run docs/sidecar/README.md nomad
func TestTheSidecarPagesJobHasItsSecretsAndPermissions(t *testing.T) {
	copied := followTheSidecarPage(t)
	job, err := parse(copied.file, copied.vars...)
	require.NoError(t, err)
	require.Equal(t, "shop", *job.ID)
	require.Contains(t, copied.secrets, "nomad/jobs/"+*job.ID, "a task may read only the variable of its own job")
	var tasks []string
	for _, task := range group(t, job).Tasks {
		tasks = append(tasks, task.Name)
		for _, tmpl := range task.Templates {
			require.NotEmpty(t, strings.TrimSpace(render(t, *tmpl.EmbeddedTmpl, copied.secrets)), *tmpl.DestPath)
		}
	}
	require.Equal(t, []string{"logproxy", "wait", "shop"}, tasks)

	policy := testutil.ReadFile(t, filepath.Join(filepath.Dir(copied.file), "policy.csv"))
	require.Subset(t, strings.Split(policy, "\n"), []string{"p, sidecars, {self}, impersonate.as", "g, shop, sidecars"})
}
