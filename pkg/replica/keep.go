package replica

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/internal/clock"
	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/jobs"
	"github.com/logd-io/logd/pkg/replica/machine"
	"github.com/logd-io/logd/pkg/replica/retention"
)

const (
	// minFullTime is how long a topic stays full at least. Proxies pipeline a stream's records, and later ones must not
	// overtake a refused one.
	minFullTime = 10 * time.Second
	// maxKeepStep is the longest interval between two checks of a topic's age.
	maxKeepStep = time.Minute
	// keepRest is how many times as long as measuring a topic has taken the leader waits before it measures again.
	keepRest = 10
	// keepParallel is how many topics the leader checks at a time, so that their entries share commits.
	keepParallel = 16
)

// keepMetrics has a series for each topic with keep_unfinished, while this node leads.
type keepMetrics struct{ ratio, full *prometheus.GaugeVec }

func newKeepMetrics(reg prometheus.Registerer) keepMetrics {
	gauge := func(name, help string) *prometheus.GaugeVec {
		g := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: name, Help: help}, []string{"topic"})
		if reg != nil {
			reg.MustRegister(g)
		}
		return g
	}
	return keepMetrics{
		gauge("logd_topic_unfinished_ratio", "Share of the topic's retain_size that unfinished jobs hold. The leader reports it for topics with keep_unfinished."),
		gauge("logd_topic_full", "1 while the topic refuses produces because unfinished jobs fill its retain_size. The leader reports it for topics with keep_unfinished."),
	}
}

// keepUnfinished is the leader's retention for the topics with keep_unfinished. It runs until the engine stops.
func (e *engine) keepUnfinished() {
	tick := wait.NewTicker(retainPeriod)
	defer tick.Stop()
	keepers := make(map[uint64]*keeper)
	defer e.updateKeepers(keepers, nil, 0)
	for {
		select {
		case <-e.stop:
			return
		case <-tick.C:
		}
		var ids []uint64
		v := e.r.View()
		if v.IsLeader && !v.Draining && !e.detector.IsInDoubt() {
			ids = e.r.topics.Keeping()
		}
		e.updateKeepers(keepers, ids, v.Term)
		if len(keepers) == 0 {
			continue
		}
		var g errgroup.Group
		g.SetLimit(keepParallel)
		now := e.r.clock.Read()
		outdated := e.r.outdatedTopics()
		for _, k := range keepers {
			limits := Retain{Age: k.topic.Config.RetainAge, Bytes: k.topic.Config.RetainSize}
			if _, isOutdated := outdated[k.topic.Name]; isOutdated {
				limits = Retain{}
			} else if now.IsInDoubt {
				limits.Age = 0
			}
			g.Go(func() error { return k.check(limits, now) })
		}
		if err := g.Wait(); err != nil { // the next round decides anew
			e.r.logger.Debug("the leader could not apply retention to a topic with keep_unfinished", "node", e.r.cfg.ID, "err", err)
		}
	}
}

// updateKeepers leaves a keeper of the term for each of the topics, with its current state.
func (e *engine) updateKeepers(keepers map[uint64]*keeper, ids []uint64, term uint64) {
	slices.Sort(ids)
	for id, k := range keepers {
		if _, ok := slices.BinarySearch(ids, id); !ok || k.term != term {
			e.r.keepMetrics.ratio.DeleteLabelValues(k.topic.Name)
			e.r.keepMetrics.full.DeleteLabelValues(k.topic.Name)
			delete(keepers, id)
		}
	}
	for _, id := range ids {
		t, err := e.r.topics.FindID(id)
		if err != nil {
			continue
		}
		if keepers[id] == nil {
			keepers[id] = &keeper{
				e: e, term: term, fullSince: time.Now(), unfinished: catalog.JobSizer{Before: jobs.Dead},
				withDead: catalog.JobSizer{Before: jobs.Finished}, pinned: catalog.JobSizer{Before: jobs.Finished},
			}
		}
		keepers[id].topic = t.NoWait() // a later round finds the records cached
	}
}

// keeper is what a leader remembers of one topic. The state machine checks each of its floors again.
type keeper struct {
	e                            *engine
	term                         uint64
	topic                        catalog.Topic
	unfinished, withDead, pinned catalog.JobSizer
	byAge                        retention.Policy // for offsetPastFuture, whose search may take several checks

	checked                      keepInputs
	agedAt, restUntil, fullSince time.Time
}

// keepInputs is what a check rests on, besides the time.
type keepInputs struct {
	topic  machine.Topic
	limits Retain
	jobs   uint64 // a sum over the queues
}

// keepSurvey is a topic's state at one check.
type keepSurvey struct {
	queues       jobs.Tables    // frozen
	floor, limit entry.Boundary // the floor may rise up to limit
	// Sizes of records. Retention cannot delete the held ones: those of unfinished jobs, and all from limit on.
	held, dead, pinned, readable uint64
}

// check applies the limits in force, unless nothing can have changed.
func (k *keeper) check(limits Retain, now clock.Time) error {
	t := &k.topic
	queues := k.e.r.topics.QueuesOf(k.topic.Name)
	in := keepInputs{topic: t.Topic, limits: limits}
	for _, q := range queues {
		s := q.Jobs.Summary()
		in.jobs += q.Epoch + s.Sum + uint64(s.Next)
	}
	began := time.Now()
	isAgeDue := limits.Age > 0 && began.Sub(k.agedAt) >= min(limits.Age/100, maxKeepStep)
	if t.Pins.IsFilling || began.Before(k.restUntil) || in == k.checked && !t.IsFull && (!isAgeDue || !t.HasRecords()) {
		return nil
	}
	if isAgeDue {
		k.agedAt = began
	} else {
		limits.Age = 0
	}
	s, err := k.survey(queues)
	k.restUntil = began.Add(keepRest * time.Since(began))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), retainTimeout)
	defer cancel()
	if err = errors.Join(k.setFull(ctx, s), k.raiseFloor(ctx, s, limits, now), k.forgetDead(ctx, s, uint64(limits.Bytes), queues)); err == nil {
		k.checked = in
	}
	return err
}

func (k *keeper) survey(queues []*machine.Consumer) (_ *keepSurvey, err error) {
	c, t := k.e.r.topics, k.topic
	s := &keepSurvey{floor: entry.Boundary{Position: t.Floor}}
	for _, q := range queues {
		s.queues = append(s.queues, q.Jobs.Clone())
	}
	s.floor.Offset, err = c.Lowest(t)
	if err != nil {
		return nil, err
	}
	s.limit, err = k.boundaryAt(t.FloorLimit(s.queues, s.floor.Offset))
	if err != nil {
		return nil, err
	}
	var errs [5]error
	var fresh uint64
	s.readable, errs[0] = c.BytesFrom(t, t.Floor)
	fresh, errs[1] = c.BytesFrom(t, s.limit.Position)
	s.held, errs[2] = k.unfinished.BytesBelow(c, t, s.queues, s.limit.Offset)
	s.pinned, errs[3] = k.pinned.BytesBelow(c, t, s.queues, s.floor.Offset)
	if slices.ContainsFunc(s.queues, func(q *jobs.Table) bool { return q.Summary().Counts[jobs.Dead] > 0 }) {
		s.dead, errs[4] = k.withDead.BytesBelow(c, t, s.queues, s.limit.Offset)
		s.dead -= min(s.held, s.dead)
	}
	s.held += fresh
	return s, errors.Join(errs[:]...)
}

func (k *keeper) boundaryAt(offset record.Offset) (b entry.Boundary, err error) {
	b = (entry.Boundary{Position: k.topic.PositionAfter, Offset: offset})
	if offset < k.topic.Next {
		b.Position, _, err = k.e.r.topics.Locate(k.topic, offset)
	}
	return b, err
}

// setFull reports how full the topic is, and changes its flag.
func (k *keeper) setFull(ctx context.Context, s *keepSurvey) error {
	r, t := k.e.r, &k.topic
	var ratio, full float64
	if t.Config.RetainSize > 0 && !t.IsCopy() { // a copy takes whatever its source has
		ratio = float64(s.held) / float64(t.Config.RetainSize)
	}
	if t.IsFull {
		full = 1
	}
	r.keepMetrics.ratio.WithLabelValues(t.Name).Set(ratio)
	r.keepMetrics.full.WithLabelValues(t.Name).Set(full)
	switch {
	case ratio >= 1 && !t.IsFull:
		r.logger.Warn("a topic refuses produces, since unfinished jobs fill its retain_size; add workers, raise the size, or purge jobs that need never run",
			"node", r.cfg.ID, "topic", t.Name, "retain_size", t.Config.RetainSize)
		defer func() { k.fullSince = time.Now() }()
		return k.commit(ctx, entry.Keep{Op: entry.SetFull})
	case ratio < 1 && t.IsFull && time.Since(k.fullSince) >= minFullTime:
		r.logger.Info("a full topic accepts produces again", "node", r.cfg.ID, "topic", t.Name)
		return k.commit(ctx, entry.Keep{Op: entry.ClearFull})
	}
	return nil
}

// raiseFloor deletes the finished jobs beyond the limits. It also ends a range of pins whose last job is gone.
func (k *keeper) raiseFloor(ctx context.Context, s *keepSurvey, limits Retain, now clock.Time) error {
	t := k.topic
	offset, err := k.offsetWithin(s, uint64(limits.Bytes))
	if err == nil && limits.Age > 0 {
		offset, err = k.offsetByAge(s, offset, limits.Age, now)
	}
	offset = min(offset, s.limit.Offset)
	if err != nil || offset == s.floor.Offset && (!t.HasPins() || s.queues.Has(t.Pins.From, t.Pins.To)) {
		return err
	}
	to, err := k.boundaryAt(offset)
	if err != nil {
		return err
	}
	if _, isOutdated := k.e.r.outdatedTopics()[t.Name]; isOutdated && offset > s.floor.Offset {
		return errOutdatedPlan // a topic block was reloaded during the survey
	}
	return k.commit(ctx, entry.Keep{Op: entry.RaiseFloor, From: s.floor, To: to})
}

// offsetByAge returns the next floor for a limit on age, but at least from.
func (k *keeper) offsetByAge(s *keepSurvey, from record.Offset, age time.Duration, now clock.Time) (record.Offset, error) {
	r := k.e.r
	young, err := r.topics.OffsetAt(k.topic, now.Cutoff(age).UnixNano())
	to := min(young, s.limit.Offset)
	if err == nil && to <= from && young < s.limit.Offset && k.isFromFuture(young, now) {
		return k.offsetPastFuture(from, age, now)
	}
	if err != nil || to <= from {
		return from, err
	}
	if err := retention.CheckRecord(r.topics, k.topic, to-1, age, now.WithoutGap(age)); err != nil {
		return from, r.reportTooYoung(err)
	}
	return to, nil
}

func (k *keeper) isFromFuture(offset record.Offset, now clock.Time) bool {
	if newest := k.e.r.topics.TimeIfEvicted(k.topic, offset); newest != 0 {
		return newest > now.Future().UnixNano()
	}
	appended, _, err := k.e.r.topics.Probe(k.topic, offset)
	return err == nil && appended > now.Future().UnixNano()
}

// offsetPastFuture lets records with stamps from a wrong clock expire with the next record of any topic. It returns at least from.
func (k *keeper) offsetPastFuture(from record.Offset, age time.Duration, now clock.Time) (record.Offset, error) {
	if k.byAge.Age != age {
		k.byAge = retention.Policy{Limits: Retain{Age: age}}
	}
	floor, isRaised := k.e.r.nextFloor(&k.byAge, k.topic.Floor, now)
	if !isRaised {
		return from, nil
	}
	to, err := k.e.r.topics.OffsetFrom(k.topic, floor)
	return max(from, to), err
}

// offsetWithin returns the next floor for a limit on size. The jobs that it passes free nothing, so later checks go further.
func (k *keeper) offsetWithin(s *keepSurvey, size uint64) (record.Offset, error) {
	switch {
	case size == 0 || s.pinned+s.readable <= size:
		return s.floor.Offset, nil
	case s.held >= size:
		return s.limit.Offset, nil
	}
	// The margin bounds the number of those checks.
	position, err := k.e.r.topics.FloorWithin(k.topic, size-min(s.pinned+size/64, size))
	if err != nil {
		return 0, err
	}
	return k.e.r.topics.OffsetFrom(k.topic, position)
}

// forgetDead drops dead jobs if the topic would be too large even without its finished ones. Their letters remain.
func (k *keeper) forgetDead(ctx context.Context, s *keepSurvey, size uint64, queues []*machine.Consumer) error {
	if size == 0 || s.dead == 0 || s.held+s.dead <= size || k.topic.IsCopy() {
		return nil
	}
	r := k.e.r
	share := min(float64(s.held+s.dead-size)/float64(s.dead), 1)
	for i, q := range queues {
		var dead float64
		for j := range s.queues[i].Rows(jobs.Dead, 0) {
			if j.Offset < s.limit.Offset {
				dead++
			}
		}
		if n, err := k.forgetOldest(ctx, q, int(math.Ceil(dead*share))); err != nil {
			return err
		} else if n > 0 {
			r.logger.Warn("a queue forgets its oldest dead jobs early; their letters remain. Redrive or cancel dead jobs, or raise the topic's retain_size",
				"node", r.cfg.ID, "topic", q.Topic, "queue", q.Name, "jobs", n)
		}
	}
	return nil
}

// forgetOldest drops a queue's n oldest dead jobs, unless the topic's settings have changed. A mark does not carry them.
func (k *keeper) forgetOldest(ctx context.Context, q *machine.Consumer, n int) (count int, _ error) {
	r := k.e.r
	err := k.e.withSettledAges(ctx, func() error {
		t, err := r.topics.FindID(k.topic.ID)
		if err != nil {
			return err
		}
		_, isOutdated := r.outdatedTopics()[t.Name]
		if isOutdated || t.Config != k.topic.Config {
			return errOutdatedPlan
		}
		// A mark that nobody awaits could still be queued when a change begins.
		count, err = r.consumers.ForgetDead(context.WithoutCancel(ctx), q, n)
		return err
	})
	return count, err
}

func (k *keeper) commit(ctx context.Context, change entry.Keep) error {
	change.Topic = k.topic.Name
	change.ID = k.topic.ID
	change.Config = k.topic.Config
	_, err := k.e.control(ctx, entry.ChangeKeep(change), change.String()) // a refusal means that the inputs have changed
	return err
}
