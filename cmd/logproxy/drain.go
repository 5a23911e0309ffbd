package main

import (
	"context"
	"flag"
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/cli"
)

func drainCommand() cli.Command {
	return cli.Command{
		Name:     "drain",
		Synopsis: "Make the proxy finish its calls and exit",
		Long: `Does the same as SIGTERM, for callers that cannot send a signal, such as a job beside the
proxy or another container of its pod. After the proxy's drain_delay, it refuses new
calls, ends consume streams, and gives produces and other single calls up to its
drain_timeout to finish. Then the process exits with 0, usually within two seconds. A
drain cannot be cancelled.

The command exits with 0 when the proxy has stopped. It exits with 1 if there is no proxy,
or if the proxy has not stopped in time; then the drain continues.

The admin server accepts this only from its own machine or, with TLS, from holders of a
certificate of role admin. The program that starts the proxy may start it again: in
Kubernetes, a native sidecar restarts until its pod ends.`,
		Examples: `drain
drain -timeout 0`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			admin := adminFlags(fs, env)
			format := cli.FormatFlag(fs)
			timeout := new(time.Duration)
			syntax.DurationVar(fs, timeout, "timeout", 2*time.Minute, "`duration` to wait for the end; 0: do not wait. Default: 2m")
			return func(ctx context.Context, _ []string) error {
				a, err := admin.Open()
				if err != nil {
					return err
				}
				return drain(ctx, env, a, *timeout, *format)
			}
		},
	}
}

// drainResult is the result of the command. State is draining or stopped.
type drainResult struct {
	State string `json:"state"`
}

func drain(ctx context.Context, env cli.Env, a *cli.Admin, timeout time.Duration, format cli.Format) error {
	if err := a.Drain(ctx); err != nil {
		return err
	}
	if timeout == 0 {
		return format.Answer(env.Stdout, drainResult{"draining"}, "The proxy drains.\n")
	}
	began := time.Now()
	p := cli.ShowProgress(env, func() string {
		return fmt.Sprintf("The proxy has been draining for %v.", time.Since(began).Round(time.Second))
	})
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("the proxy still drains after %v; logproxy status shows its state", timeout))
	defer cancel()
	err := a.WaitEnded(ctx)
	p.Stop()
	if err != nil {
		return err
	}
	return format.Answer(env.Stdout, drainResult{"stopped"}, "The proxy has stopped.\n")
}
