package main

import (
	"flag"

	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/pkg/telemetry"
)

func versionCommand(build telemetry.Build) cli.Command {
	return cli.Command{
		Name:     "version",
		Synopsis: "Print the version",
		Examples: `version
version -format json`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			return cli.VersionAction(fs, env, "logd", build)
		},
	}
}
