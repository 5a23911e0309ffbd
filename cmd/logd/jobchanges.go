package main

import (
	"context"
	"flag"
	"fmt"
	"slices"

	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/internal/rpc/jobrange"
	"github.com/logd-io/logd/internal/syntax"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/record"
)

// changeJobsHelp ends the help of the commands that change jobs.
const changeJobsHelp = `

You need the permission that deletes the queue. The command switches an upgraded cluster to
format 3, as 'logd operator upgrade' does. -address is a proxy or any node.`

var errNoOffsets = cli.Usagef("give the jobs' offsets after the queue; 'logd queue jobs' lists them")

func queueCancelCommand() cli.Command {
	return cli.Command{
		Name:     "queue cancel",
		Synopsis: "Cancel chosen jobs",
		Args:     "<queue> <offset>...",
		Long: `Finishes jobs in any state, so that this queue does not deliver them again. A worker that has one
loses its lease, but 'logd work' lets its command finish. The records stay, and other queues keep
their jobs. On a terminal, the command asks first.` + changeJobsHelp,
		Examples: `queue cancel -topic orders mail 4711 4712`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			yes := yesFlag(fs)
			return jobsAction(fs, env, func(ctx context.Context, c *consumerCall, offsets []uint64) error {
				if len(offsets) == 0 {
					return errNoOffsets
				}
				if err := c.ask(*yes, "This cancels %d of the jobs of queue %s.", len(offsets), c.title()); err != nil {
					return err
				}
				n, err := c.change(ctx, (*client.Queue).Cancel, offsets)
				if err != nil {
					return err
				}
				defer c.warnOfUnchanged(offsets, n, "already finished")
				return c.writeCount("Jobs cancelled in", n)
			})
		},
	}
}

func queueRunCommand() cli.Command {
	return cli.Command{
		Name:     "queue run",
		Synopsis: "Run scheduled, delayed or dead jobs now",
		Args:     "<queue> <offset>...",
		Long:     `Makes scheduled, delayed or dead jobs ready for a worker. A dead job gets all its attempts again.` + changeJobsHelp,
		Examples: `queue run -topic orders mail 4711`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			return jobsAction(fs, env, func(ctx context.Context, c *consumerCall, offsets []uint64) error {
				if len(offsets) == 0 {
					return errNoOffsets
				}
				n, err := c.change(ctx, (*client.Queue).RunNow, offsets)
				if err != nil {
					return err
				}
				defer c.warnOfUnchanged(offsets, n, "not scheduled, delayed or dead")
				return c.writeCount("Jobs made ready in", n)
			})
		},
	}
}

func queueRedriveCommand() cli.Command {
	return cli.Command{
		Name:     "queue redrive",
		Synopsis: "Send dead jobs back to their queue",
		Args:     "<queue> [<offset>...]",
		Long: `Runs dead jobs again, with all their attempts: those at the offsets, or else all, oldest first.
'logd queue jobs -state dead' lists them. They keep their offsets, and nothing is appended.
This needs the permission that deletes the queue. -address is a proxy or any node.

Without offsets, you also need permission to consume <topic>.dead. Its cursor redrive.<queue>
keeps the progress, so you can interrupt and retry the command. If a job cannot be redriven in
place, the command appends its dead letter to the topic, which needs permission to produce. The
other queues skip that record; cursors and plain readers see it. This happens if the queue has
forgotten the job, as after -dead-age, if a server is too old, or if you may not delete the queue.`,
		Examples: `queue redrive -topic orders mail
queue redrive -topic orders mail 4711 4712
queue redrive -topic orders -n 1 mail`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			limit := fs.Uint64("n", 0, "`number` of dead jobs after which to end. Default: no limit")
			return jobsAction(fs, env, func(ctx context.Context, c *consumerCall, offsets []uint64) error {
				switch {
				case len(offsets) == 0:
					return c.redriveAll(ctx, *limit)
				case cli.IsSet(fs, "n"):
					return cli.Usagef("give either -n or offsets")
				}
				return c.redriveChosen(ctx, offsets)
			})
		},
	}
}

// redriveChosen leaves out the jobs that are not dead, so that a wrong offset does not run a scheduled job early.
func (c *consumerCall) redriveChosen(ctx context.Context, offsets []uint64) error {
	var dead []uint64
	for j, err := range c.jobs(ctx, logv1.JobState_JOB_STATE_DEAD, offsets[0]) {
		if err != nil {
			return err
		}
		if i, found := slices.BinarySearch(offsets, j.GetOffset()); found {
			dead = append(dead, j.GetOffset())
		} else if i == len(offsets) {
			break
		}
	}
	n, err := c.change(ctx, (*client.Queue).RunNow, dead)
	if err != nil {
		return err
	}
	defer c.warnOfUnchanged(offsets, n, "not dead")
	return c.writeRedriven(client.Redriven{InPlace: n})
}

func (c *consumerCall) redriveAll(ctx context.Context, limit uint64) error {
	if _, err := c.connect.Queues(ctx, c.Topic); err != nil { // fail early: RedriveDead would keep retrying a wrong address
		return err
	}
	leader, err := c.connect.DialLeader()
	if err != nil {
		return err
	}
	defer leader.Close()
	progress := cli.ShowCounter(c.env, "redriving", "dead jobs")
	sent, err := leader.Topic(c.Topic).Queue(c.Name).RedriveDead(ctx, client.RedriveOptions{Limit: limit, Progress: progress.Store})
	progress.Stop()
	if err != nil {
		return fmt.Errorf("%w (dead letters sent back: %d)", err, sent.Total())
	}
	if dead, err := leader.Topic(c.Topic + record.DeadSuffix).Describe(ctx); err == nil && dead.GetLowest() > 0 {
		fmt.Fprintf(c.env.Stderr, "Retention has deleted the first %d records of %s, whether they were sent back or not. To keep dead letters longer: logd topic set -retain-age\n",
			dead.GetLowest(), dead.GetName())
	}
	return c.writeRedriven(sent)
}

func (c *consumerCall) writeRedriven(sent client.Redriven) error {
	if sent.Appended > 0 {
		defer warnf(c.env)("%d of them went back as new records, which cursors and plain readers see; 'logd queue redrive -h' says why", sent.Appended)
	}
	return c.format.Answer(c.env.Stdout, redriveResult{consumerJSON{c.Topic, c.Name}, sent.Total(), sent.Appended},
		fmt.Sprintf("==> Dead letters sent back to queue %s: %d\n", c.title(), sent.Total()))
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
				q, end, err := c.locate(ctx, at)
				if err != nil {
					return err
				}
				if err := c.ask(*yes, "Queue %s has a lag of %d. This cancels all its unfinished jobs below offset %d, also scheduled ones.", c.title(), q.GetLag(), end); err != nil {
					return err
				}
				return c.atLeader(ctx, func(ctx context.Context, t *client.Topic) error {
					n, err := t.Queue(c.Name).PurgeBefore(ctx, end)
					if err != nil {
						return err
					}
					return c.writeCount("Jobs purged from", n)
				})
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

func (c *consumerCall) rewindQueue(ctx context.Context, to syntax.Start, yes bool) error {
	q, offset, err := c.locate(ctx, to)
	if err != nil {
		return err
	}
	if err := c.ask(yes, "This moves queue %s from offset %d to %d. Every job from there on runs again, and no earlier one runs.", c.title(), q.GetFirstOpen(), offset); err != nil {
		return err
	}
	err = c.connect.ToLeader(ctx, func(ctx context.Context, leader *client.Client) (err error) {
		q, err = jobrange.Rewind(ctx, jobrange.Over(leader.Conn()), c.Topic, c.Name, offset, to.Exact)
		return err
	})
	if err != nil {
		return err
	}
	defer warnOfLoss(c.env, q)
	return writeQueue(c.env.Stdout, *c.format, "Rewound queue "+c.title(), q)
}

// locate returns the queue, and the offset of a point. A command fixes that offset before it asks, so that it does
// what the user has confirmed.
func (c *consumerCall) locate(ctx context.Context, at syntax.Start) (q *logv1.Queue, offset uint64, _ error) {
	err := c.atLeader(ctx, func(ctx context.Context, t *client.Topic) (err error) {
		q, err = t.Queue(c.Name).Describe(ctx)
		return err
	})
	if err != nil {
		return nil, 0, err
	}
	point, err := locateJobs(ctx, c.connect, c.Topic, at)
	return q, point.Offset, err
}

// locateJobs asks the leader for a point in a topic, as its queues see it.
func locateJobs(ctx context.Context, connect *cli.Connect, topic string, at syntax.Start) (point jobrange.Point, err error) {
	err = connect.ToLeader(ctx, func(ctx context.Context, leader *client.Client) (err error) {
		point, err = jobrange.Locate(ctx, jobrange.Over(leader.Conn()), topic, at)
		return err
	})
	return point, err
}

// ask makes a user on a terminal confirm a warning, unless the command has -yes.
func (c *consumerCall) ask(yes bool, warning string, args ...any) error {
	if yes || !c.env.Interactive {
		return nil
	}
	return confirm(c.env, *c.format, fmt.Sprintf(warning, args...), c.Name)
}

// change calls a method of the queue, and returns how many jobs it has changed.
func (c *consumerCall) change(ctx context.Context, method func(*client.Queue, context.Context, ...uint64) (uint64, error), offsets []uint64) (total uint64, err error) {
	err = c.atLeader(ctx, func(ctx context.Context, t *client.Topic) error {
		n, err := method(t.Queue(c.Name), ctx, offsets...)
		total += n
		return err
	})
	if err != nil && total > 0 {
		err = fmt.Errorf("%w (jobs changed: %d)", err, total)
	}
	return total, err
}

// warnOfUnchanged reports jobs that a command has ignored. They are no error, so that the command is idempotent.
func (c *consumerCall) warnOfUnchanged(offsets []uint64, changed uint64, why string) {
	if n := uint64(len(offsets)); changed < n {
		warnf(c.env)("ignored %d of the jobs (%s); 'logd queue job' shows a job's state", n-changed, why)
	}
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
		Sent     uint64 `json:"sent"`
		Appended uint64 `json:"appended"` // how many of those are new records
	}
)
