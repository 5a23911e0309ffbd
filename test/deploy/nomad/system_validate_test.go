package nomad_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/suite"
)

// The tests of make test-deploy parse the jobs with a model of Nomad. This one asks a real Nomad.
func TestSystemNomadValidatesTheJobs(t *testing.T) {
	suite.Join(t, "nomad")
	nomad := filepath.Join(nomadTools(t), "bin/nomad")
	// Nomad validates a job by itself if it reaches no agent. This server keeps the test away from a real one.
	noAgent := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer noAgent.Close()
	run := func(dir string, args ...string) (string, error) {
		cmd := exec.CommandContext(t.Context(), nomad, args...)
		cmd.Dir, cmd.Env = dir, []string{"NOMAD_ADDR=" + noAgent.URL}
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	validate := func(file string, vars ...string) {
		args := []string{"job", "validate"}
		for _, v := range vars {
			args = append(args, "-var", v)
		}
		out, err := run(filepath.Dir(file), append(args, filepath.Base(file))...)
		require.NoError(t, err, "%s %q: %s", file, vars, out)
		require.NotContains(t, out, "Job Warnings", "%s %q", file, vars)
	}
	version, err := run(folder, "version")
	require.NoError(t, err, version)
	t.Log(strings.TrimSpace(version))

	for job := range jobs(t) {
		file := filepath.Join(folder, job+".nomad.hcl")
		validate(file, variables[job]...)
		if slices.Contains([]string{"app", "batch", "system"}, job) {
			validate(file, slices.Concat(variables[job], []string{"kafka=true"})...)
		}
	}
	validate(folder+"/system.nomad.hcl", sidecarVariables("hosts=3")...)
	validate(folder+"/logd.nomad.hcl", append([]string{"read_replicas=1"}, variables["logd"]...)...)
	validate(repo+"/deploy/mirror/mirror.nomad.hcl", "image=logd:dev")
	copied := followTheSidecarPage(t)
	validate(copied.file, copied.vars...)

	// Without an agent, Nomad must still apply its rules, and not only parse the file.
	text, err := os.ReadFile(copied.file)
	require.NoError(t, err)
	broken := strings.Replace(string(text), `hook    = "prestart"`, `hook = "never"`, 1)
	require.NoError(t, os.WriteFile(copied.file, []byte(broken), 0o600))
	out, err := run(filepath.Dir(copied.file), "job", "validate", "-var", "image=logd:dev", "-var", "gateways=[]", filepath.Base(copied.file))
	require.Error(t, err, out)
	require.Contains(t, out, "invalid hook")
}
