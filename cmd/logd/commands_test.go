package main

import (
	"flag"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/clients/cli/clitest"
	"github.com/logd-io/logd/internal/process/telemetry"
	"github.com/logd-io/logd/test/promises"
)

var update = flag.Bool("update", false, "rewrite this program's section of docs/reference/commands.md")

func TestCommandReference(t *testing.T) {
	clitest.Reference(t, "logd", commands(telemetry.ReadBuild("1.2.3")), *update)
}

func TestCommands(t *testing.T) {
	clitest.Commands(t, commands(telemetry.ReadBuild("1.2.3")), map[string]string{
		"serve":              "runs until stopped; log_format sets the format of its log",
		"serve token":        "its output is the token",
		"agent":              "runs until stopped; log_format sets the format of its log",
		"mirror":             "runs until stopped; log_format sets the format of its log",
		"dev":                "runs until stopped; its output is for people",
		"work":               "its output is that of the command that it runs",
		"wait":               "its result is its exit code",
		"monitor":            "shows a log; -log-format sets the format",
		"inspect export":     "its output is the export",
		"backup":             "its output is the backup",
		"keygen":             "its output is the key, and goes into a file",
		"completion":         "its output is for a shell",
		"kubernetes secrets": "its output is for kubectl",
	})
}

// The examples in the help text use the same data directory as the configuration in the Debian package.
func TestExamplesNameTheDataDirectory(t *testing.T) {
	const dir = "/var/lib/logd/data"
	packaged, err := os.ReadFile("../../deploy/deb/logd.hcl")
	require.NoError(t, err)
	require.Contains(t, string(packaged), `"`+dir+`"`)
	named := 0
	for _, c := range commands(telemetry.ReadBuild("1.2.3")) {
		text := c.Long + c.Examples
		require.Equal(t, strings.Count(text, dir), strings.Count(text, "/var/lib/logd"), c.Name)
		named += strings.Count(text, dir)
	}
	require.Positive(t, named)
}

// Existing scripts must keep working: see docs/promises.md.
func TestReleasedCommands(t *testing.T) {
	promises.RequireKept(t, "commands-logd", promises.Commands("logd", commands(telemetry.ReadBuild("1.2.3"))))
}
