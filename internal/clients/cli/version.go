package cli

import (
	"context"
	"flag"
	"fmt"

	"github.com/logd-io/logd/internal/process/telemetry"
)

// VersionCommand returns the command that prints the version of program.
func VersionCommand(program string, build telemetry.Build, examples string) Command {
	return Command{
		Name:     "version",
		Synopsis: "Print the version",
		Examples: examples,
		Setup: func(fs *flag.FlagSet, env Env) Action {
			format := FormatFlag(fs)
			return func(context.Context, []string) error {
				return format.Answer(env.Stdout, build, fmt.Sprintln(program, build))
			}
		},
	}
}
