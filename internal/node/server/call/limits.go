package call

import (
	"fmt"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// topicLimitRefusal translates a verdict that there is no capacity for a topic or its jobs. It returns nil for any other.
func (e Errors) topicLimitRefusal(refused *replica.TopicError) error {
	switch limit, why := e.explainLimit(refused.Verdict); {
	case refused.Verdict == machine.TopicFull:
		return apierr.Overloaded{RetryAfter: time.Second, Why: e.explainFull(refused.Topic), Limit: "retain_size"}
	case limit == apierr.LimitJobs:
		return apierr.ConsumerLimit{Topic: refused.Topic, Limit: limit, Why: why}
	case limit != "":
		return apierr.TopicLimit{Topic: refused.Topic, Limit: limit, Why: why}
	}
	return nil
}

// consumerLimitRefusal translates a verdict that there is no capacity for a cursor or a queue. It returns nil for
// any other.
func (e Errors) consumerLimitRefusal(refused *dispatch.RefusedError) error {
	limit, why := e.explainLimit(refused.Verdict)
	if limit == "" {
		return nil
	}
	switch refused.Verdict {
	case machine.TooMany, machine.TooFast, machine.TopicShareFull:
		why = fmt.Sprintf("its dead letters need the topic %q, but %s", refused.Topic+record.DeadSuffix, why)
	}
	return apierr.ConsumerLimit{Topic: refused.Topic, Name: refused.Name, Limit: limit, Why: why}
}

const partitionsCount = "; each partition counts as a topic, and all new ones must fit"

// explainLimit returns the released name of the limit that a verdict stands for, or "", and advice for people.
func (e Errors) explainLimit(v machine.Verdict) (limit, why string) {
	switch v {
	case machine.TooMany:
		return "max", e.explainMax(catalog.Topics) + partitionsCount
	case machine.TooManyCursors:
		return "state", e.explainMax(catalog.Cursors)
	case machine.TooManyQueues:
		return "state", e.explainMax(catalog.Queues)
	case machine.TooManyJobs:
		return apierr.LimitJobs, e.explainJobs()
	case machine.TopicShareFull:
		return "share", e.explainShare(catalog.Topics) + partitionsCount
	case machine.CursorShareFull:
		return "share", e.explainShare(catalog.Cursors)
	case machine.QueueShareFull:
		return "share", e.explainShare(catalog.Queues)
	case machine.TooFast:
		return "creations_per_minute", fmt.Sprintf(
			"clients have reached the rate limit for new topics (topics.creations_per_minute is %d); retry in a minute", e.Catalog.Limits().PerMinute)
	}
	return "", ""
}

// explainFull names the queue with the most unfinished and dead jobs.
func (e Errors) explainFull(topic string) string {
	t, _ := e.Catalog.Find(topic)
	full := fmt.Sprintf("topic %q is full: unfinished jobs fill its retain_size of %s", topic, syntax.Size(uint64(t.Config.RetainSize)))
	remedy := "raise the size with logd topic set -retain-size"
	if !t.Config.KeepUnfinished {
		full = fmt.Sprintf("topic %q is full: its jobs fill its part of the cluster's retain.size, or the spare disk space", topic)
		remedy = "give the cluster more space, delete a leftover queue"
	}
	var largest *machine.Consumer
	var most, mostDead uint64
	rows, _ := e.Catalog.Select(topic) // a write to a bare name can fail in any partition
	for _, row := range rows {
		for _, q := range e.Catalog.Consumers.QueuesOf(row.Name) {
			_, n := q.Unfinished(0, row.Next)
			if dead := q.Jobs.Summary().Counts[jobs.Dead]; largest == nil || n+dead > most+mostDead {
				largest, most, mostDead = q, n, dead
			}
		}
	}
	switch {
	case largest == nil && slices.ContainsFunc(rows, func(row catalog.Topic) bool { return row.AwaitsFirstQueue() }):
		return full + ". Its scheduled records wait for a first queue; start a worker, trim them, or give the topic limits of its own"
	case largest == nil && !t.Config.KeepUnfinished:
		return full + "; its queues are gone, so it accepts produces again within seconds"
	case largest == nil:
		return full + ", since all its records wait for a first queue; start a worker, " + remedy + ", or trim jobs that need never run"
	case mostDead > most:
		return fmt.Sprintf("%s. Queue %q has %d dead jobs; redrive or cancel them, or %s", full, largest.Name, mostDead, remedy)
	}
	lag, _ := e.Catalog.Consumers.Lag(largest, time.Now()) // the refusal stands without the age
	return fmt.Sprintf("%s. Queue %q has %d, and the oldest has waited for %s; add workers, %s, or purge jobs that need never run",
		full, largest.Name, most, syntax.Duration(lag.Age.Round(time.Second)), remedy)
}

func (e Errors) explainMax(k catalog.Kind) string {
	q := e.Catalog.Quotas()[k]
	q.Largest = "one principal" // only the node's log and status name another team's
	return fmt.Sprintf("the cluster has as many %s as %[1]s.max allows (%d), and %s; raise that setting, or delete unused ones with all they hold", k, q.Max, q.LargestUser())
}

func (e Errors) explainShare(k catalog.Kind) string {
	return fmt.Sprintf("this principal has as many %s as %[1]s.max_per_principal allows (%d); raise that setting, or delete unused ones with all they hold",
		k, e.Catalog.Quotas()[k].MaxPerPrincipal)
}

func (e Errors) explainJobs() string {
	u := e.Catalog.Consumers.JobUsage()
	largest := u.LargestUser()
	if u.ByLargest > u.Dead && (e.canSee == nil || !e.canSee(u.Largest.Topic)) {
		// The queue's name would reveal a topic on which the caller has no permission.
		largest = fmt.Sprintf("the largest queue has %d", u.ByLargest)
	}
	return fmt.Sprintf("waiting jobs may fill 80%% of queues.max_jobs (%d), and %s; "+
		"let workers catch up, or raise that setting; cancelling jobs and deleting queues also helps, but those jobs never run", u.Limit, largest)
}
