package clitest

import (
	"bytes"
	"strings"
	"testing"

	"github.com/logd-io/logd/internal/clients/cli"
)

// Version is the version of the programs that Run runs.
const Version = "1.2.3"

// Run runs a program in the test's process, and returns its exit code and its output.
func Run(t *testing.T, program string, commands []cli.Command, environ []string, stdin string, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	var out, errs bytes.Buffer
	env := cli.Env{Stdin: strings.NewReader(stdin), Stdout: &out, Stderr: &errs, Environ: environ}
	code = cli.Main(t.Context(), program, Version, commands, env, args)
	return code, out.String(), errs.String()
}
