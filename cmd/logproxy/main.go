// Command logproxy is the sidecar that makes a logd cluster feel local.
package main

import (
	"context"
	"os"
	"slices"

	"github.com/logd-io/logd/cmd/internal/admincmd"
	"github.com/logd-io/logd/cmd/internal/daemon"
	"github.com/logd-io/logd/cmd/internal/validate"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/process/telemetry"
)

// make sets version through the linker: -X main.version=v1.2.3. Otherwise telemetry.ReadBuild derives one.
var version = "dev"

func main() { os.Exit(run()) }

func run() int {
	daemon.StopHeapProfile()
	ctx, stop := cli.Signals(context.Background())
	defer stop()
	build := telemetry.ReadBuild(version)
	return cli.Main(ctx, "logproxy", build.Version, commands(build), cli.OSEnv(), os.Args[1:])
}

func commands(build telemetry.Build) []cli.Command {
	return slices.Concat(
		cli.Task("Run a proxy",
			agentCommand(build),
			validate.Command(proxyConfigKind()),
			admincmd.Reload("proxy", "gossip.retry_join, log_level, the rates of limits\nand the certificates", adminFlags),
			drainCommand(),
			cli.Command{Name: "token", Synopsis: "Make bearer tokens for clients"},
			tokenAddCommand(),
		),
		cli.Task("Monitor and troubleshoot",
			statusCommand(),
			waitCommand(),
			admincmd.Monitor("proxy", adminFlags),
			admincmd.Debug("logproxy", build.Version, "proxy", adminFlags),
		),
		cli.Task("Other commands",
			cli.CompletionCommand("logproxy"),
			cli.VersionCommand("logproxy", build, "version"),
		),
	)
}
