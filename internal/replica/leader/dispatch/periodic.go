package dispatch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/base/clock"
	"github.com/logd-io/logd/internal/base/cron"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// maxTicksInFlight leaves the batcher's queue to producers when thousands of queues tick at midnight.
const maxTicksInFlight = 256

var errTopicFull = errors.New("the topic is full of unfinished or dead jobs; add workers, raise the size, or purge jobs")

// parseSchedule returns a queue's schedule, which is zero without an expression. The error is a *record.InvalidError.
func parseSchedule(c *record.QueueConfig) (s cron.Schedule, _ error) {
	zone, err := cron.LoadZone(c.CronZone)
	if err != nil {
		return s, &record.InvalidError{Field: "cron_zone", Why: err.Error()}
	}
	if c.Cron == "" {
		return s, nil
	}
	s, err = cron.Parse(c.Cron, zone)
	if err != nil {
		return s, &record.InvalidError{Field: "cron", Why: err.Error()}
	}
	return s, nil
}

// checkSchedule is the leader's part of record.QueueConfig.Check.
func checkSchedule(c *record.QueueConfig) error {
	if err := c.Check(); err != nil { // it bounds what the parser gets
		return err
	}
	_, err := parseSchedule(c)
	return err
}

func isTicking(c *machine.Consumer) bool { return c.Cron != "" && !c.Paused }

// NextTick returns when a queue's next periodic job is due, or false if it gets none.
func NextTick(c *machine.Consumer) (time.Time, bool) {
	if isLater := partitionOf(c.Topic) > 0 && !strings.HasSuffix(c.Topic, record.DeadSuffix); isLater || !isTicking(c) {
		return time.Time{}, false
	}
	p := newTickPlan(c)
	return p.next, p.err == nil
}

// tickPlan is what follows from a queue's settings and its last tick.
type tickPlan struct {
	schedule cron.Schedule
	next     time.Time
	err      error // another node has accepted the settings, but this one lacks the zone or the syntax
}

func newTickPlan(c *machine.Consumer) *tickPlan {
	s, err := parseSchedule(&c.QueueConfig)
	if err != nil {
		return &tickPlan{err: err}
	}
	return &tickPlan{schedule: s, next: s.Next(c.LastTick.Time())}
}

// tickPlans caches plans, so that an idle queue costs only a lookup.
type tickPlans map[tickPlanKey]*tickPlan

type tickPlanKey struct {
	cron, zone string
	last       record.Millis
}

func (plans tickPlans) of(c *machine.Consumer) *tickPlan {
	key := tickPlanKey{c.Cron, c.CronZone, c.LastTick}
	p := plans[key]
	if p == nil {
		p = newTickPlan(c)
		plans[key] = p
	}
	return p
}

// Tick appends the periodic jobs that are due (Q8). It returns the guarded time of the next one, or zero. The error is that of
// the first queue that did not get its job; the next call tries again. One goroutine at a time may call it.
func (d *Dispatcher) Tick(ctx context.Context) (soonest time.Time, err error) {
	t := d.current.Load()
	if t == nil {
		return soonest, nil
	}
	guarded := sync.OnceValue(d.Clock.Await)
	var due []*machine.Consumer
	ticking := 0
	for c := range d.topics.Consumers.From(record.Consumer{Queue: true}) {
		if !isTicking(c) || t.followsFirst(c) { // partition 0 gets the one job of each tick
			continue
		}
		ticking++
		p := t.tickPlans.of(c)
		if p.err != nil {
			err = cmp.Or(err, tickError(c, p.err))
			continue
		}
		next := p.next
		if now := guarded(); !next.After(now.Now) || isFromWrongClock(c, now) {
			due = append(due, c)
			next = now.Now.Truncate(time.Second).Add(time.Second) // no schedule ticks again before that
		}
		if soonest.IsZero() || next.Before(soonest) {
			soonest = next
		}
	}
	for chunk := range slices.Chunk(due, maxTicksInFlight) {
		failure := t.commitTicks(ctx, chunk, guarded())
		err = cmp.Or(err, failure)
	}
	if len(t.tickPlans) > 2*ticking { // each tick leaves an outdated plan behind
		clear(t.tickPlans)
	}
	return soonest, err
}

// isFromWrongClock reports whether a queue's last tick lies in the future. In doubt the present may be the wrong time, and going
// back to it would repeat ticks.
func isFromWrongClock(c *machine.Consumer, now clock.Time) bool {
	return !now.IsInDoubt && c.LastTick.Time().After(now.Future())
}

func tickError(c *machine.Consumer, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", c.Consumer, err)
}

func (t *term) commitTicks(ctx context.Context, queues []*machine.Consumer, now clock.Time) (first error) {
	proposals := make([]Proposal, len(queues))
	for i, c := range queues {
		var err error
		proposals[i], err = t.proposeTick(c, now)
		first = cmp.Or(first, tickError(c, err))
	}
	for i, applied := range proposals {
		if applied != nil {
			// A refused mark is no failure: the queue has changed meanwhile, and the next call sees that.
			_, err := applied(ctx)
			first = cmp.Or(first, tickError(queues[i], err))
		}
	}
	return first
}

// proposeTick returns no proposal if the queue's jobs come from another cluster, or if the tick must wait.
func (t *term) proposeTick(c *machine.Consumer, now clock.Time) (Proposal, error) {
	if t.isMirroredOrSealed(c.Topic) {
		return nil, nil // the state machine would refuse the job, at the cost of an entry every second
	}
	m := record.Mark{Consumer: c.Consumer, Epoch: c.Epoch, Action: record.Tick}
	m.LastTick = c.LastTick
	if isFromWrongClock(c, now) {
		m.Time = record.Millis(now.Now.UnixMilli())
		return t.raft.Mark(m)
	}
	topic, _ := t.topics.Find(c.Topic)
	if c.HasUnfinishedTick(topic.Next) {
		// LastTick stays, so the ticks that pass meanwhile become one job, as they do after a pause.
		return nil, nil
	}
	if topic.IsFull {
		// The state machine lets a queue's own groups into a full topic, so an abandoned queue would fill the disk.
		return nil, errTopicFull
	}
	tick := t.tickPlans.of(c).schedule.Latest(c.LastTick.Time(), now.Now)
	m.Time = record.DueAt(tick)
	records, err := record.Store(record.PeriodicJob(c.Consumer, tick), record.MaxBytes, now.Stamp.UnixNano())
	if err != nil {
		return nil, err
	}
	return t.raft.Append(record.Part{Topic: c.Topic, NamesPartition: true, Count: 1, Records: records, Done: &m})
}

func (t *term) isMirroredOrSealed(topic string) bool {
	return slices.ContainsFunc(t.topics.Links(), func(l machine.Link) bool {
		return (l.State == entry.Follow || l.State == entry.Seal) && l.Patterns.Match(topic)
	})
}
