package cli

import (
	"context"
	"flag"
	"fmt"

	"github.com/logd-io/logd/pkg/telemetry"
)

// VersionAction adds -format, and returns the action of the version command of program.
func VersionAction(fs *flag.FlagSet, env Env, program string, build telemetry.Build) Action {
	format := FormatFlag(fs)
	return func(context.Context, []string) error {
		if *format == JSON {
			return WriteJSON(env.Stdout, build)
		}
		_, err := fmt.Fprintln(env.Stdout, program, build)
		return err
	}
}
