package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/cmd/internal/consume"
	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/wire/apiconf"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

func queueListCommand() cli.Command {
	return cli.Command{
		Name:     "queue list",
		Synopsis: "List the queues with their lag",
		Long: `Lists the queues of the topics on which you have a permission. -address is a proxy or any node.

LAG counts the unfinished records, and OLDEST is the age of the first. IN FLIGHT counts those
with workers, WAITING the idle workers, and DEAD all dead letters so far, also redriven ones.
LOST counts the jobs whose records were deleted before they were finished. The other columns
count the jobs in the states that 'logd queue jobs -h' explains.

A queue has one row, with the sums of its PARTITIONS. If only some are paused, PAUSED names
them. With -partitions each has a row, and a worker that waits for all of them counts in each.` + heldHelp,
		Examples: `queue list
queue list -topic orders -format json`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			connect := cli.ConnectFlags(fs, env, cli.Sidecar)
			format := cli.FormatFlag(fs)
			topic := topicFlag(fs, "list only the queues of this `topic`")
			showsEachPartition := eachPartitionFlag(fs, format)
			return func(ctx context.Context, _ []string) error {
				list := connect.WholeQueues
				if showsEachPartition() {
					list = connect.Queues
				}
				queues, err := list(ctx, *topic)
				if err != nil {
					return err
				}
				defer warnOfHolds(ctx, env, connect, heldTopics(queues...))
				defer warnOfLoss(env, queues...)
				return writeQueues(env.Stdout, *format, queues)
			}
		},
	}
}

func queueDescribeCommand() cli.Command {
	return cli.Command{
		Name:     "queue describe",
		Synopsis: "Show a queue's progress and settings",
		Args:     "<queue>",
		Long:     `Shows a queue's settings, and the figures of 'logd queue list'. -address is a proxy or any node.`,
		Examples: `queue describe -topic orders mail`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			return consumerAction(fs, env, queueKind, func(ctx context.Context, c *consumerCall) error {
				return c.showQueue(ctx, "Queue", func(ctx context.Context, t *client.Topic) (*logv1.Queue, error) {
					return t.Queue(c.Name).Describe(ctx)
				})
			})
		},
	}
}

func queueCreateCommand() cli.Command {
	return cli.Command{
		Name:     "queue create",
		Synopsis: "Create a queue",
		Args:     "<name>",
		Long: `Creates a queue, and fails if it exists. A worker creates its queue by itself, so you need this
only for other settings, a later start, a deleted queue, or with queues { create = false }.
-address is a proxy or any node.`,
		Examples: `queue create -topic orders -from latest mail
queue create -topic orders -by-key -max-attempts 10 ledger
queue create -topic reports -cron '30 2 * * *' -cron-zone Europe/Berlin nightly`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			settings := settingsFlags(fs)
			from := fs.String("from", "earliest", startUsage+". Default: earliest")
			return consumerAction(fs, env, queueKind, func(ctx context.Context, c *consumerCall) error {
				at, err := parseStart("-from", *from)
				if err != nil {
					return err
				}
				return c.showQueue(ctx, "Created queue", func(ctx context.Context, t *client.Topic) (*logv1.Queue, error) {
					return consume.CreateQueue(ctx, t, c.Consumer, at, settings())
				})
			})
		},
	}
}

func queueSetCommand() cli.Command {
	return cli.Command{
		Name:     "queue set",
		Synopsis: "Change the settings of a queue",
		Args:     "<queue>",
		Long:     `Changes the settings that you give, and leaves the others. -address is a proxy or any node.`,
		Examples: `queue set -topic orders -lease 2m -max-attempts 10 mail
queue set -topic orders -backoff 10s -max-backoff 1h mail
queue set -topic orders -rate-limit 100 -rate-period 1m mail
queue set -topic orders -by-key=false mail`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			settings := settingsFlags(fs)
			return consumerAction(fs, env, queueKind, func(ctx context.Context, c *consumerCall) error {
				s := settings()
				if proto.Size(s) == 0 {
					return cli.Usagef("give a setting to change, such as -lease, -max-attempts or -backoff")
				}
				return c.setQueue(ctx, "Changed queue", s)
			})
		},
	}
}

// settingsFlags adds the flags for a queue's settings. The returned function yields only the settings that were given
// on the command line. The leader checks their ranges.
func settingsFlags(fs *flag.FlagSet) func() *logv1.QueueSettings {
	lease := new(time.Duration)
	syntax.DurationVar(fs, lease, "lease", 0, "`duration` after which the record of a silent worker is redelivered (the visibility timeout),\n100ms to 12h. A new queue has 30s")
	attempts := fs.Int("max-attempts", 0, "`number` of attempts before a record becomes a dead letter, 1 to 255. A new queue has 5")
	inFlight := fs.Int("max-in-flight", 0, "`number` of records that may be with workers, 1 to 100000. At 1, a retry also\nstops the queue, which keeps strict order. A new queue has 500")
	byKey := fs.Bool("by-key", false, "deliver the records of each key in order, one at a time")
	unique := fs.Bool("unique", false, "let a key take a new job once its job is finished, dead or cancelled")
	skipOverlap := fs.Bool("skip-overlap", false, "with -cron: add no job until the one before it has ended. The ticks that pass\nmeanwhile become one job")
	blocked := fs.Int("max-blocked", 0, "with -by-key: `number` of jobs that may wait for their keys before the queue stops\nreading ahead. A new queue has 250000")
	millis := func(name, usage string) func() *uint64 {
		d := new(time.Duration)
		syntax.DurationVar(fs, d, name, 0, usage)
		return func() *uint64 {
			if !cli.IsSet(fs, name) {
				return nil
			}
			return new(uint64(d.Milliseconds()))
		}
	}
	backoff := millis("backoff", "`duration` from a job's first failure to its next attempt, unless its worker names one.\nIt doubles with each failure. A new queue has 0, which waits 4s, 40s, 400s and then 1h")
	maxBackoff := millis("max-backoff", "longest `duration` of the backoff, at most 366d. A new queue has 1h, or -backoff if that is longer")
	deadAge := millis("dead-age", "`duration` for which a dead job can be listed and redriven, at most 366d. A new queue has 30d")
	rateAndCron := rateAndCronFlags(fs)
	given := func(name string, n int64) *uint32 {
		if !cli.IsSet(fs, name) {
			return nil
		}
		// A plain conversion could wrap a huge value into the range that the leader accepts.
		return new(uint32(min(n, math.MaxUint32)))
	}
	return func() *logv1.QueueSettings {
		s := &logv1.QueueSettings{
			LeaseMs:      given("lease", lease.Milliseconds()),
			MaxAttempts:  given("max-attempts", int64(*attempts)),
			MaxInFlight:  given("max-in-flight", int64(*inFlight)),
			MaxBlocked:   given("max-blocked", int64(*blocked)),
			BackoffMs:    backoff(),
			MaxBackoffMs: maxBackoff(),
			DeadAgeMs:    deadAge(),
		}
		if cli.IsSet(fs, "by-key") {
			s.ByKey = byKey
		}
		if cli.IsSet(fs, "unique") {
			s.Unique = unique
		}
		if cli.IsSet(fs, "skip-overlap") {
			s.SkipOverlap = skipOverlap
		}
		proto.Merge(s, rateAndCron)
		return s
	}
}

// rateAndCronFlags adds flags that fill in the returned settings.
func rateAndCronFlags(fs *flag.FlagSet) *logv1.QueueSettings {
	s := new(logv1.QueueSettings)
	fs.Func("rate-limit", "`number` of jobs that all workers together may begin in each -rate-period.\nA new queue has 0: no limit", func(text string) error {
		n, err := apiconf.ParseRateLimit(text)
		s.RateLimit = &n
		return err
	})
	fs.Func("rate-period", "`duration` to which -rate-limit applies, at most 366d. A new queue has 1s", func(text string) error {
		ms, err := apiconf.ParseRatePeriod(text)
		s.RatePeriodMs = &ms
		return err
	})
	fs.Func("rate-burst", "with -rate-limit: `number` of jobs that an idle queue saves up, and then begins at once.\nA new queue has 0: one second's worth", func(text string) error {
		n, err := apiconf.ParseRateBurst(text)
		s.RateBurst = &n
		return err
	})
	fs.Func("cron", "add a job at the times of this `expression`, like '30 2 * * *' or '@every 10s'.\nIt needs the permission produce. '' ends the series", func(text string) error {
		s.Cron = &text
		return nil
	})
	fs.Func("cron-zone", "time `zone` of -cron, like Europe/Berlin. A new queue has UTC", func(text string) error {
		s.CronZone = &text
		return nil
	})
	return s
}

func queuePauseCommand() cli.Command {
	return cli.Command{
		Name:     "queue pause",
		Synopsis: "Pause a queue's deliveries",
		Args:     "<queue>",
		Long: `Stops deliveries until 'logd queue resume'. Workers finish the records that they have, and wait.
Periodic jobs stop too. Producers and retention continue. -address is a proxy or any node.`,
		Examples: `queue pause -topic orders mail`,
		Setup:    setPaused("Paused queue", true),
	}
}

func queueResumeCommand() cli.Command {
	return cli.Command{
		Name:     "queue resume",
		Synopsis: "Resume a queue's deliveries",
		Args:     "<queue>",
		Long:     `Undoes 'logd queue pause'. -address is a proxy or any node.`,
		Examples: `queue resume -topic orders mail`,
		Setup:    setPaused("Resumed queue", false),
	}
}

func setPaused(title string, paused bool) func(*flag.FlagSet, cli.Env) cli.Action {
	return func(fs *flag.FlagSet, env cli.Env) cli.Action {
		return consumerAction(fs, env, queueKind, func(ctx context.Context, c *consumerCall) error {
			return c.setQueue(ctx, title, &logv1.QueueSettings{Paused: &paused})
		})
	}
}

func (c *consumerCall) setQueue(ctx context.Context, title string, s *logv1.QueueSettings) error {
	return c.showQueue(ctx, title, func(ctx context.Context, t *client.Topic) (*logv1.Queue, error) {
		return t.Queue(c.Name).Set(ctx, s)
	})
}

// showQueue runs the callback against a proxy or the leader, and prints the queue that the callback returns.
func (c *consumerCall) showQueue(ctx context.Context, title string, call func(context.Context, *client.Topic) (*logv1.Queue, error)) error {
	return c.atLeader(ctx, func(ctx context.Context, t *client.Topic) error {
		q, err := call(ctx, t)
		if err != nil {
			return err
		}
		defer warnOfHolds(ctx, c.env, c.connect, heldTopics(q))
		defer warnOfLoss(c.env, q)
		return writeQueue(c.env.Stdout, *c.format, title+" "+c.title(), q)
	})
}

func queueDeleteCommand() cli.Command {
	return cli.Command{
		Name:     "queue delete",
		Synopsis: "Delete a queue",
		Args:     "<queue>",
		Long: `Deletes a queue; the records and the dead letters stay. On a terminal, the command asks first.
Its workers then fail with QUEUE_NOT_FOUND, until 'logd queue create' creates it again.
To drop only a queue's jobs, use 'logd queue purge'. -address is a proxy or any node.`,
		Examples: `queue delete -topic orders mail`,
		Setup:    deleteConsumer(queueKind),
	}
}

// The types for -format json.
type (
	queueJSON struct {
		consumerJSON
		FirstOpen uint64 `json:"first_open_offset"`
		lagJSON
		InFlight    uint32  `json:"in_flight"`
		Waiting     uint32  `json:"waiting"`
		Dead        uint64  `json:"dead"`
		Skipped     uint64  `json:"skipped"`
		Lease       float64 `json:"lease_seconds"`
		MaxAttempts uint32  `json:"max_attempts"`
		MaxInFlight uint32  `json:"max_in_flight"`
		ByKey       bool    `json:"by_key"`
		Paused      bool    `json:"paused"`
		*queueJobsJSON

		RateLimit  uint32    `json:"rate_limit"`
		RatePeriod float64   `json:"rate_period_seconds"`
		Cron       string    `json:"cron"`
		CronZone   string    `json:"cron_zone"`
		NextTick   time.Time `json:"next_tick,omitzero"`

		Unique      bool   `json:"unique"`
		SkipOverlap bool   `json:"skip_overlap"`
		RateBurst   uint32 `json:"rate_burst"`

		Partitions       uint32   `json:"partitions,omitempty"`
		PausedPartitions []uint32 `json:"paused_partitions,omitempty"` // set while others deliver
	}
	jobCountsJSON struct {
		Ready     uint64 `json:"ready"`
		Scheduled uint64 `json:"scheduled"`
		Delayed   uint64 `json:"delayed"`
		Leased    uint64 `json:"leased"`
		Blocked   uint64 `json:"blocked"`
		Dead      uint64 `json:"dead"`
	}
	// queueJobsJSON is what only a leader with the service Jobs reports.
	queueJobsJSON struct {
		Jobs       jobCountsJSON `json:"jobs"`
		Backoff    float64       `json:"backoff_seconds"`
		MaxBackoff float64       `json:"max_backoff_seconds"`
		MaxBlocked uint32        `json:"max_blocked"`
		DeadAge    float64       `json:"dead_age_seconds"`
	}
)

func newQueueJSON(q *logv1.Queue) queueJSON {
	s := q.GetSettings()
	out := queueJSON{
		consumerJSON: consumerJSON{q.GetTopic(), q.GetName()}, FirstOpen: q.GetFirstOpen(), lagJSON: newLagJSON(q.GetLag(), q.GetLagMs(), q.GetHeld()),
		InFlight: q.GetInFlight(), Waiting: q.GetWaiting(), Dead: q.GetDead(), Skipped: q.GetSkipped(),
		Lease: float64(s.GetLeaseMs()) / 1000, MaxAttempts: s.GetMaxAttempts(), MaxInFlight: s.GetMaxInFlight(), ByKey: s.GetByKey(), Paused: s.GetPaused(),
		RateLimit: s.GetRateLimit(), RatePeriod: float64(s.GetRatePeriodMs()) / 1000, Cron: s.GetCron(), CronZone: s.GetCronZone(),
		Unique: s.GetUnique(), SkipOverlap: s.GetSkipOverlap(), RateBurst: s.GetRateBurst(),
		Partitions: q.GetPartitions(), PausedPartitions: q.GetPausedPartitions(),
	}
	if q.GetNextTick() != 0 {
		out.NextTick = time.Unix(0, q.GetNextTick()).UTC()
	}
	if n := q.GetJobs(); n != nil {
		out.queueJobsJSON = &queueJobsJSON{
			Jobs:    jobCountsJSON{n.GetReady(), n.GetScheduled(), n.GetDelayed(), n.GetLeased(), n.GetBlocked(), n.GetDead()},
			Backoff: float64(s.GetBackoffMs()) / 1000, MaxBackoff: float64(s.GetMaxBackoffMs()) / 1000,
			MaxBlocked: s.GetMaxBlocked(), DeadAge: float64(s.GetDeadAgeMs()) / 1000,
		}
	}
	return out
}

func writeQueues(w io.Writer, format cli.Format, queues []*logv1.Queue) error {
	header := []string{"TOPIC", "QUEUE", "LAG", "OLDEST", "IN FLIGHT", "WAITING", "DEAD", "PAUSED", "LOST", "READY", "SCHEDULED", "DELAYED", "BLOCKED", "DEAD NOW"}
	showsCounts := hasSums(queues)
	if showsCounts {
		header = append(header, "PARTITIONS")
	}
	showsHeld := isAnyHeld(queues)
	header = withHeld(header, showsHeld, "HELD")
	return cli.WriteList(w, format, queues, newQueueJSON, header, func(s queueJSON) []any {
		cells := []any{s.Topic, s.Name, s.Lag, s.oldest(), s.InFlight, s.Waiting, s.Dead, s.pausedText(), s.Skipped}
		if s.queueJobsJSON != nil {
			cells = append(cells, s.Jobs.Ready, s.Jobs.Scheduled, s.Jobs.Delayed, s.Jobs.Blocked, s.Jobs.Dead)
		}
		if showsCounts {
			cells = append(cells, max(s.Partitions, 1))
		}
		return withHeld[any](cells, showsHeld, s.Held)
	})
}

func writeQueue(w io.Writer, format cli.Format, title string, q *logv1.Queue) error {
	s := newQueueJSON(q)
	if format == cli.JSON {
		return cli.WriteJSON(w, s)
	}
	var counts, settings []cli.Fact
	if s.queueJobsJSON != nil {
		counts = []cli.Fact{
			{Name: "Ready", Value: fmt.Sprint(s.Jobs.Ready)},
			{Name: "Scheduled", Value: fmt.Sprint(s.Jobs.Scheduled)},
			{Name: "Delayed for Retry", Value: fmt.Sprint(s.Jobs.Delayed)},
			{Name: "Blocked by Key", Value: fmt.Sprintf("%d of at most %d", s.Jobs.Blocked, s.MaxBlocked)},
			{Name: "Dead Now", Value: fmt.Sprint(s.Jobs.Dead)},
		}
		settings = []cli.Fact{
			{Name: "Backoff", Value: cmp.Or(cli.AgeText(s.Backoff), "default")},
			{Name: "Max Backoff", Value: cli.AgeText(s.MaxBackoff)},
			{Name: "Dead Age", Value: cli.AgeText(s.DeadAge)},
		}
	}
	return cli.WriteFacts(w, title, slices.Concat([]cli.Fact{
		{Name: "Lag", Value: s.lagText(s.FirstOpen, s.Partitions)},
		{Name: "Oldest", Value: s.oldest()},
	}, heldFacts(s.Held), counts, []cli.Fact{
		{Name: "In Flight", Value: fmt.Sprintf("%d of at most %d", s.InFlight, s.MaxInFlight)},
		{Name: "Waiting Workers", Value: fmt.Sprint(s.Waiting)},
		{Name: "Dead Letters", Value: fmt.Sprintf("%d so far, in topic %s", s.Dead, s.Topic+record.DeadSuffix)},
		{Name: "Lost to Retention", Value: fmt.Sprint(s.Skipped)},
		{Name: "Lease", Value: cli.AgeText(s.Lease)},
		{Name: "Max Attempts", Value: fmt.Sprint(s.MaxAttempts)},
		{Name: "By Key", Value: fmt.Sprint(s.ByKey)},
		{Name: "Paused", Value: s.pausedText()},
	}, settings, s.optionalFacts()))
}

// pausedText returns true, false, or the paused partitions, like "only orders:0-2,7".
func (s *queueJSON) pausedText() string {
	if len(s.PausedPartitions) > 0 {
		return "only " + s.Topic + ":" + numberRanges(s.PausedPartitions)
	}
	return fmt.Sprint(s.Paused)
}

// optionalFacts returns the settings that are shown only while they are on.
func (s *queueJSON) optionalFacts() (facts []cli.Fact) {
	if s.Unique {
		facts = append(facts, cli.Fact{Name: "Unique", Value: "true"})
	}
	if s.RateLimit > 0 {
		facts = append(facts, cli.Fact{Name: "Rate Limit", Value: fmt.Sprintf("%d per %s", s.RateLimit, cli.AgeText(s.RatePeriod))})
	}
	if s.RateBurst > 0 {
		facts = append(facts, cli.Fact{Name: "Rate Burst", Value: fmt.Sprint(s.RateBurst)})
	}
	if s.Cron != "" {
		facts = append(facts, cli.Fact{Name: "Cron", Value: fmt.Sprintf("%q in %s", s.Cron, cmp.Or(s.CronZone, "UTC"))})
	}
	if s.SkipOverlap {
		facts = append(facts, cli.Fact{Name: "Skip Overlap", Value: "true"})
	}
	if !s.NextTick.IsZero() {
		facts = append(facts, cli.Fact{Name: "Next Tick", Value: s.NextTick.Format(time.RFC3339)})
	}
	return facts
}

// warnOfLoss prints one warning if retention has deleted unfinished jobs of any of the queues.
func warnOfLoss(env cli.Env, queues ...*logv1.Queue) {
	losers := slices.DeleteFunc(slices.Clone(queues), func(q *logv1.Queue) bool { return q.GetSkipped() == 0 })
	if len(losers) == 0 {
		return
	}
	q, others := losers[0], ""
	if len(losers) > 1 {
		others = fmt.Sprintf(" (%d queues have lost jobs)", len(losers))
	}
	warnf(env)("retention, a trim, an erasure or the deletion of a key has ended %d of the jobs of queue %s of topic %s before they were finished%s. "+
		"If that was not intended, add workers or keep records longer: see 'logd topic set -retain-age' and the nodes' setting retain", q.GetSkipped(), q.GetName(), q.GetTopic(), others)
}
