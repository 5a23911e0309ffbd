package admincmd

import (
	"context"
	"flag"
	"net/url"

	"github.com/logd-io/logd/internal/clients/cli"
)

// Monitor returns the monitor command, which shows the log of a process. processKind names the process in the
// help, such as "node". adminFlags adds the flags that locate its admin server.
func Monitor(processKind string, adminFlags func(*flag.FlagSet, cli.Env) *cli.AdminConnect) cli.Command {
	return cli.Command{
		Name:     "monitor",
		Synopsis: "Show the log of a running " + processKind + " at any level",
		Long: `Shows new lines of the log until you stop it or the process ends. The level applies
only here: the process's own log keeps its level. If lines come faster than they can
be shown, some are dropped, and a line says how many.`,
		Examples: "monitor -log-level debug\nmonitor -log-level trace -name access -log-format json",
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			admin := adminFlags(fs, env)
			q := url.Values{}
			set := func(flag, key, usage string) {
				fs.Func(flag, usage, func(s string) error { q.Set(key, s); return nil })
			}
			set("log-level", "log_level", "`trace|debug|info|warn|error`. Default: info")
			set("log-format", "format", "`text|json`. Default: the format of the process's own log")
			set("name", "name", "show only the logger with that `name` and those below it, such as replica or replica.raft")
			return func(ctx context.Context, _ []string) error {
				a, err := admin.Open()
				if err != nil {
					return err
				}
				return a.Monitor(ctx, q, env.Stdout)
			}
		},
	}
}
