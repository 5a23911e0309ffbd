package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/clients/jobrange"
	"github.com/logd-io/logd/pkg/client"
)

// changeJobsHelp ends the help of the commands that change jobs.
const changeJobsHelp = `

You need the permission that deletes the queue. -address is a proxy or any node.`

var errNoOffsets = cli.Usagef("give the jobs' offsets after the queue; 'logd queue jobs' lists them")

func queueCancelCommand() cli.Command {
	return cli.Command{
		Name:     "queue cancel",
		Synopsis: "Cancel chosen jobs",
		Args:     "<queue> [<offset>...]",
		Long: `Finishes jobs in any state, so that this queue does not deliver them again. A worker that has one
loses its lease, but 'logd work' lets its command finish. The records stay, and other queues keep
their jobs. No key is deleted. On a terminal, the command asks first.` + byKeyHelp + changeJobsHelp,
		Examples: `queue cancel -topic orders mail 4711 4712
queue cancel -topic orders -record-key ann mail`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			yes := yesFlag(fs)
			return chosenJobsAction(fs, env, func(ctx context.Context, c *consumerCall, chosen jobrange.Chosen) error {
				if err := c.ask(*yes || chosen.Len() == 0, "This cancels %d of the jobs of queue %s.", chosen.Len(), c.title()); err != nil {
					return err
				}
				n, err := c.queue().Cancel(ctx, chosen)
				if err != nil {
					return err
				}
				// A finished job is what the user wants, so the command is idempotent.
				if err := checkChanged(chosen.Len(), n, "already finished"); err != nil {
					defer warnf(env)("%v", err)
				}
				return c.writeCount("Jobs cancelled in", n)
			})
		},
	}
}

func queueMoveCommand() cli.Command {
	return cli.Command{
		Name:     "queue move",
		Synopsis: "Give jobs another due time",
		Args:     "<queue> [<offset>...]",
		Long: `Schedules jobs for an earlier or later time. It moves those that are scheduled, dead, or ready for
their first attempt, and then fails if you chose others. A dead job gets all its attempts again.
The time must come before retention deletes a job's record.` + byKeyHelp + changeJobsHelp,
		Examples: `queue move -topic orders -delay 2h mail 4711
queue move -topic orders -delay 7d -record-key ann mail`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			var due *client.Due
			fs.Func("delay", "`duration` from now like 2h or 7d, or a time like 2006-01-02T15:04:05Z. At most 366d", func(s string) error {
				d, err := parseDue(s)
				due = &d
				return err
			})
			move := chosenJobsAction(fs, env, func(ctx context.Context, c *consumerCall, chosen jobrange.Chosen) error {
				n, err := c.queue().Move(ctx, *due, chosen)
				if err != nil {
					return err
				}
				return cmp.Or(c.writeCount("Jobs moved in", n), checkChanged(chosen.Len(), n, "finished, leased, waiting for a retry, or in line for their key"))
			})
			return func(ctx context.Context, args []string) error {
				if due == nil {
					return cli.Usagef("give the new due time, like -delay 2h")
				}
				return move(ctx, args)
			}
		},
	}
}

func queueRunCommand() cli.Command {
	return cli.Command{
		Name:     "queue run",
		Synopsis: "Run scheduled, delayed or dead jobs now",
		Args:     "<queue> <offset>...",
		Long: `Makes scheduled, delayed or dead jobs ready for a worker. A dead job gets all its attempts again.
The command then fails if you chose a job in another state.` + changeJobsHelp,
		Examples: `queue run -topic orders mail 4711`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			return jobsAction(fs, env, func(ctx context.Context, c *consumerCall, offsets []uint64) error {
				if len(offsets) == 0 {
					return errNoOffsets
				}
				n, err := c.queue().RunNow(ctx, offsets)
				if err != nil {
					return err
				}
				return cmp.Or(c.writeCount("Jobs made ready in", n), checkChanged(len(offsets), n, "not scheduled, delayed or dead"))
			})
		},
	}
}

func queueRedriveCommand() cli.Command {
	return cli.Command{
		Name:     "queue redrive",
		Synopsis: "Run dead jobs again",
		Args:     "<queue> [<offset>...]",
		Long: `Runs dead jobs again, with all their attempts: those at the offsets, or else all.
'logd queue jobs -state dead' lists them. They keep their offsets, and nothing is appended, so no
other reader sees them again. You can interrupt and repeat the command.` + changeJobsHelp,
		Examples: `queue redrive -topic orders mail
queue redrive -topic orders mail 4711 4712
queue redrive -topic orders -n 1 mail`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			limit := fs.Uint64("n", 0, "`number` of dead jobs to run, of those that died first. Default: all")
			return jobsAction(fs, env, func(ctx context.Context, c *consumerCall, offsets []uint64) (err error) {
				var n uint64
				switch {
				case len(offsets) == 0:
					n, err = c.queue().RedriveAll(ctx, *limit)
				case cli.IsSet(fs, "n"):
					return cli.Usagef("give either -n or offsets")
				default:
					n, err = c.queue().RedriveChosen(ctx, offsets)
				}
				if err != nil {
					return err
				}
				err = c.format.Answer(c.env.Stdout, redriveResult{consumerJSON{c.Topic, c.Name}, n},
					fmt.Sprintf("==> Dead letters sent back to queue %s: %d\n", c.title(), n))
				return cmp.Or(err, checkChanged(len(offsets), n, "not dead"))
			})
		},
	}
}

func queuePurgeCommand() cli.Command {
	return cli.Command{
		Name:     "queue purge",
		Synopsis: "Cancel all unfinished jobs of a queue",
		Args:     "<queue>",
		Long: `Cancels the jobs that are unfinished when the command begins, also scheduled and leased ones.
The queue, its dead jobs and the records stay, and workers continue with later jobs. On a
terminal, the command asks first.` + changeJobsHelp,
		Examples: `queue purge -topic orders mail
queue purge -topic orders -before 2h -yes mail`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			yes := yesFlag(fs)
			before := fs.String("before", "latest", startUsage+". The jobs from there on stay. Default: latest")
			return consumerAction(fs, env, queueKind, func(ctx context.Context, c *consumerCall) error {
				at, err := parseStart("-before", *before)
				if err != nil {
					return err
				}
				return c.purgeQueue(ctx, at, *yes)
			})
		},
	}
}

func queueRewindCommand() cli.Command {
	return cli.Command{
		Name:     "queue rewind",
		Synopsis: "Restart a queue at another offset",
		Args:     "<queue>",
		Long: `Restarts a queue at an earlier or later offset. Every job from there on runs again, and no earlier
one runs. The queue forgets all attempts, cancellations and dead jobs; scheduled jobs keep their
times. Workers lose their leases and continue. On a terminal, the command asks first.` + changeJobsHelp,
		Examples: `queue rewind -topic orders -to 2h mail
queue rewind -topic orders -to earliest -yes mail`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			yes := yesFlag(fs)
			to := fs.String("to", "", startUsage)
			return consumerAction(fs, env, queueKind, func(ctx context.Context, c *consumerCall) error {
				at, err := parseStart("-to", *to)
				if err != nil {
					return err
				}
				return c.rewindQueue(ctx, at, *yes)
			})
		},
	}
}

// ask makes a user on a terminal confirm a warning, unless the command has -yes.
func (c *consumerCall) ask(yes bool, warning string, args ...any) error {
	if yes || !c.env.Interactive {
		return nil
	}
	return confirm(c.env, *c.format, fmt.Sprintf(warning, args...), c.Name)
}

// checkChanged returns an error if a command has left some of the chosen jobs as they were.
func checkChanged(chosen int, changed uint64, why string) error {
	if n := uint64(chosen); changed < n {
		return fmt.Errorf("ignored %d of the jobs (%s); 'logd queue job' shows a job's state", n-changed, why)
	}
	return nil
}

func (c *consumerCall) writeCount(title string, n uint64) error {
	return c.format.Answer(c.env.Stdout, countResult{consumerJSON{c.Topic, c.Name}, n}, fmt.Sprintf("==> %s queue %s: %d\n", title, c.title(), n))
}

// The types for -format json.
type (
	countResult struct {
		consumerJSON
		Count uint64 `json:"count"`
	}
	redriveResult struct {
		consumerJSON
		Sent uint64 `json:"sent"`
	}
)
