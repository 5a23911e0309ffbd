package admincmd

import (
	"context"
	"flag"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/cli"
)

// WaitAction adds -timeout, and returns the action of the wait command. The action blocks until
// the process behind admin is ready or the timeout has passed. If voter points to true, a node also has
// to count for the majority.
func WaitAction(fs *flag.FlagSet, admin *cli.AdminConnect, voter *bool) cli.Action {
	timeout := new(time.Duration)
	syntax.DurationVar(fs, timeout, "timeout", time.Minute, "longest `duration` to wait; 0 asks only once. Default: 1m")
	return func(ctx context.Context, _ []string) error {
		a, err := admin.Open()
		if err != nil {
			return err
		}
		a.NeedsVoter = voter != nil && *voter
		waitCtx, cancel := context.WithTimeout(ctx, *timeout)
		defer cancel()
		return a.WaitReady(waitCtx)
	}
}
