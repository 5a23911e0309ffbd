// Command logd is a storage node of a replicated commit log, and the tool to operate it.
package main

import (
	"context"
	"os"

	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/internal/cli/validate"
	"github.com/logd-io/logd/pkg/telemetry"
)

// version is set by the linker for a release: -X main.version=1.2.3.
var version = "dev"

func main() { os.Exit(run()) }

func run() int {
	cli.StopHeapProfile()
	ctx, stop := cli.Signals(context.Background())
	defer stop()
	build := telemetry.ReadBuild(version)
	return cli.Main(ctx, "logd", build.Version, commands(build), cli.OSEnv(), os.Args[1:])
}

func commands(build telemetry.Build) []cli.Command {
	return []cli.Command{
		agentCommand(build),
		devCommand(build),
		initCommand(),
		validate.Command(nodeConfigKind()),
		membersCommand(),
		serversCommand(),
		produceCommand(),
		consumeCommand(),
		workCommand(),
		{Name: "topic", Synopsis: "List, create, change and delete topics"},
		topicListCommand(),
		topicCreateCommand(),
		topicSetCommand(),
		topicStartCommand(),
		topicDeleteCommand(),
		topicDescribeCommand(),
		{Name: "cursor", Synopsis: "List, rewind and delete cursors"},
		cursorListCommand(),
		cursorRewindCommand(),
		cursorDeleteCommand(),
		{Name: "queue", Synopsis: "Manage queues and their dead letters"},
		queueListCommand(),
		queueDescribeCommand(),
		queueCreateCommand(),
		queueSetCommand(),
		queuePauseCommand(),
		queueResumeCommand(),
		queueDeleteCommand(),
		queueRedriveCommand(),
		{Name: "bench", Synopsis: "Measure producing and consuming"},
		benchProduceCommand(),
		benchConsumeCommand(),
		backupCommand(),
		mirrorCommand(build),
		mirrorStatusCommand(),
		mirrorPromoteCommand(),
		mirrorSkipCommand(),
		mirrorSealCommand(),
		mirrorUnsealCommand(),
		statusCommand(),
		waitCommand(),
		leaveCommand(),
		cli.MonitorCommand("node", adminFlags),
		cli.ReloadCommand("node", "log_level, retain, topics, topic, the rates\nof limits, the certificates and the acl", adminFlags),
		cli.DebugCommand("logd", build.Version, "node", adminFlags),
		listPeersCommand(),
		removePeerCommand(),
		transferLeaderCommand(),
		forceVoteCommand(),
		autopilotStateCommand(),
		{Name: "operator", Synopsis: "Show and change the Raft configuration"},
		{Name: "operator raft", Synopsis: "Show and change the servers and the leader"},
		{Name: "operator autopilot", Synopsis: "Show the health of the servers"},
		{Name: "inspect", Synopsis: "Inspect, back up and restore a stopped node"},
		inspectListCommand(),
		inspectDumpCommand(),
		inspectVerifyCommand(),
		inspectExportCommand(),
		inspectImportCommand(),
		recoverCommand(),
		{Name: "bootstrap", Synopsis: "Manage the bootstrap of a new cluster"},
		bootstrapForgetCommand(),
		{Name: "tls", Synopsis: "Make and show certificates"},
		{Name: "tls ca", Synopsis: "Make the cluster's certificate authority"},
		{Name: "tls cert", Synopsis: "Make certificates for processes and people"},
		caCommand(),
		certCommand(),
		tlsShowCommand(),
		keygenCommand(),
		{Name: "keyring", Synopsis: "Change the gossip keys of a running cluster"},
		keyringListCommand(),
		keyringInstallCommand(),
		keyringUseCommand(),
		keyringRemoveCommand(),
		cli.CompletionCommand("logd"),
		cli.VersionCommand("logd", build, "version\nversion -format json"),
	}
}
