package main

import (
	"context"
	"errors"
	"flag"
	"strconv"

	"github.com/logd-io/logd/cmd/internal/worker"
	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/cli"
)

func workCommand() cli.Command {
	return cli.Command{
		Name:     "work",
		Synopsis: "Run a command for each record of a queue",
		Args:     "-- <path> [argument...]",
		Long: `Runs a command for each record of a queue, with the value on its standard input, and keeps the
record's lease meanwhile. With exit code 0 the record is done. Otherwise it is redelivered after
a backoff, and finally becomes a dead letter with the end of the standard error as its reason.
After 10 failures in a row, the worker backs off and leaves records to healthy workers.
Delivery is at-least-once: after a crash, a record may be redelivered.

The command's environment has these variables, each with LOGD_RECORD_ before its name:

  TOPIC, QUEUE, OFFSET, TIME
  PARTITION    only if -topic has several, each of which has its own offsets
  ATTEMPT      1 for the first
  RECEIPT      the "done" for a produce that appends the output exactly once
  KEY_BASE64   the key
  KEY          the key as it is; omitted if it has a zero byte
  HEADERS      a JSON list, as in 'logd consume -format json'
  OMITTED      the names of the variables that are left out, as is any over 32 KiB

logd work waits for its server and its topic. -address is a proxy or any node. After a first
SIGINT or SIGTERM it lets the running commands finish; a second one kills them. A command that
fails during this shutdown costs its record no attempt.
On Linux, killing logd work also kills the process group of each running command.`,
		Examples: `work -topic orders -queue mail -j 4 -- ./send.sh
work -topic orders -queue thumbnails -max-time 5m -give-up-code 65 -- python3 resize.py`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			connect := cli.ConnectFlags(fs, env, cli.Sidecar)
			env.Terminal = false // there is no progress line, and a warning must not erase a command's output
			o := worker.Options{Queue: queueKind, Environ: env.Environ, Program: worker.Program{Stdout: env.Stdout, Stderr: env.Stderr}, Warnf: warnf(env)}
			topic := topicFlag(fs, "`topic` of the queue")
			fs.StringVar(&o.Queue.Name, "queue", "", "`name` of the queue. A new one begins at the topic's lowest offset")
			fs.IntVar(&o.Jobs, "j", 1, "`number` of commands that run at a time. Default: 1")
			syntax.DurationVar(fs, &o.Backoff, "backoff", 0, "`duration` from a record's first failure to its next attempt. It doubles, up to 10m.\nDefault: the queue's backoff")
			fs.Func("give-up-code", "exit `code` that means \"do not retry\": the record becomes a dead letter at once. May be repeated", func(s string) error {
				code, err := strconv.ParseUint(s, 10, 8)
				if err != nil || code == 0 {
					return errors.New("write an exit code from 1 to 255")
				}
				o.GiveUpCodes = append(o.GiveUpCodes, int(code))
				return nil
			})
			syntax.DurationVar(fs, &o.Program.MaxTime, "max-time", 0, "`duration` after which a command is killed and its attempt has failed. Default: no limit")
			return func(ctx context.Context, args []string) error {
				o.Queue.Topic = *topic
				o.Program.Args = args
				switch {
				case o.Queue.Name == "":
					return cli.Usagef("name the queue with -queue")
				case len(args) == 0:
					return cli.Usagef("give the command to run, after --")
				case o.Jobs < 1 || o.Jobs > worker.MaxJobs:
					return cli.Usagef("-j %d: write 1 to %d", o.Jobs, worker.MaxJobs)
				}
				if err := checkConsumer(o.Queue); err != nil {
					return err
				}
				if cli.IsSet(fs, "backoff") {
					o.Backoff = max(o.Backoff, 1) // 0 would mean the queue's
				}
				defer watchHolds(ctx, env, connect, *topic, longHold)()
				return worker.Run(ctx, connect, o)
			}
		},
	}
}
