package main

import (
	"flag"
	"testing"

	"github.com/logd-io/logd/internal/clients/cli/clitest"
	"github.com/logd-io/logd/internal/process/telemetry"
	"github.com/logd-io/logd/test/promises"
)

var update = flag.Bool("update", false, "rewrite this program's section of docs/reference/commands.md")

func TestCommandReference(t *testing.T) {
	clitest.Reference(t, "logproxy", commands(telemetry.ReadBuild("1.2.3")), *update)
}

func TestCommands(t *testing.T) {
	clitest.Commands(t, commands(telemetry.ReadBuild("1.2.3")), map[string]string{
		"agent":      "runs until stopped; log_format sets the format of its log",
		"wait":       "its result is its exit code",
		"monitor":    "shows a log; -log-format sets the format",
		"completion": "its output is for a shell",
	})
}

// Existing scripts must keep working: see docs/promises.md.
func TestReleasedCommands(t *testing.T) {
	promises.RequireKept(t, "commands-logproxy", promises.Commands("logproxy", commands(telemetry.ReadBuild("1.2.3"))))
}
