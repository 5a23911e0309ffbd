package admincmd

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"strings"

	"github.com/logd-io/logd/internal/clients/cli"
)

// reloadResult is the result of reload with -format json.
type reloadResult struct {
	Reloaded bool     `json:"reloaded"`
	Changed  []string `json:"changed"` // settings, by HCL path
	Warnings []string `json:"warnings,omitempty"`
	Error    string   `json:"error,omitempty"` // why nothing was changed
}

// Reload returns the reload command, which makes a process read its configuration again. For the help,
// processKind names the process, and liveSettings lists the settings that a reload can change, such as "log_level".
// adminFlags adds the flags that locate the process's admin server.
func Reload(processKind, liveSettings string, adminFlags func(*flag.FlagSet, cli.Env) *cli.AdminConnect) cli.Command {
	return cli.Command{
		Name:     "reload",
		Synopsis: "Make the " + processKind + " read its configuration again",
		Long: `Does the same as SIGHUP, but shows the result. The ` + processKind + ` reads its configuration again,
as at its start, and applies ` + liveSettings + `. If something
does not load, or if another setting has changed, it applies nothing. The command shows
which settings have changed, and any warnings. If nothing could be applied, it shows why
and ends with 1.

The admin server accepts this only from its own machine or, with TLS, from holders of a
certificate of role admin.`,
		Examples: "reload\nreload -format json",
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			admin := adminFlags(fs, env)
			format := cli.FormatFlag(fs)
			return func(ctx context.Context, _ []string) error {
				a, err := admin.Open()
				if err != nil {
					return err
				}
				result, err := a.Reload(ctx)
				var unchanged *cli.UnchangedError
				if errors.As(err, &unchanged) && *format == cli.JSON {
					return errors.Join(cli.WriteJSON(env.Stdout, reloadResult{Changed: []string{}, Error: unchanged.Why}), cli.ErrReported)
				}
				if err != nil {
					return err
				}
				text := "Reloaded; no setting has changed.\n"
				if len(result.Changed) > 0 {
					text = fmt.Sprintf("Reloaded; changed: %s.\n", strings.Join(result.Changed, ", "))
				}
				for _, warning := range result.Warnings {
					text += "Warning: " + warning + "\n"
				}
				return format.Answer(env.Stdout, reloadResult{Reloaded: true, Changed: result.Changed, Warnings: result.Warnings}, text)
			}
		},
	}
}
