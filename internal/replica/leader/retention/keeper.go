package retention

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/logd-io/logd/internal/base/clock"
	"github.com/logd-io/logd/internal/replica/leader/lead"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

const (
	// minFullTime is the shortest time for which a full topic refuses produces. A proxy sends a stream's records
	// without waiting for each response. If the topic accepted records again at once, a later record could be appended
	// although an earlier one was refused.
	minFullTime = 10 * time.Second
	// maxKeepStep is the longest interval between two checks of a topic's age.
	maxKeepStep = time.Minute
	// After measuring a topic, the leader waits keepRest times as long as that took before it measures the topic again.
	keepRest = 10
	// Without keep_unfinished, only topics that are at least this full have metrics. Thousands may have a queue.
	minReportedRatio = 0.5
)

// keeper applies retention to one partition that spares jobs, for one term. It raises the floor past finished jobs, while
// unfinished and dead jobs pin their records below the floor. It also measures those jobs, by which the topic may be full.
// The state machine checks each proposed floor again.
//
// The keeper applies every age, and the size of a topic with keep_unfinished. The cutter applies the other sizes.
type keeper struct {
	leader
	topic                       catalog.Topic
	held, pinned, firm, overdue catalog.JobSizer // each remembers the chunks of one measurement
	byAge                       Policy           // for offsetPastFuture, whose search may take several checks

	checked                      keepInputs
	agedAt, restUntil, fullSince time.Time
	holding                      holding // zero with keep_unfinished
	storedShare                  float64 // what the disk stores of a byte of its records
	hasMetrics                   bool

	// These say when the topic needs a check although it has not changed.
	isSettled    bool      // the last call of check has left no work
	isWaiting    bool      // the floor waits below a reported start
	hasExpirable bool      // the floor is below its limit
	expiresAt    time.Time // the record at the floor reaches its age no sooner; zero: unknown
}

// keepInputs is the state that a check depends on, besides the time. While it stays the same, only a record's age can
// make another check necessary.
type keepInputs struct {
	topic      machine.Topic
	limits     Limits
	sharesSize bool   // its jobs count towards the cluster's size
	jobs       uint64 // a sum over the queues
}

// keepSurvey is a topic's state at one check.
type keepSurvey struct {
	consumers    []*machine.Consumer
	queues       jobs.Tables    // their jobs, frozen; or those that wait for the first queue
	floor, limit entry.Boundary // the floor may rise up to limit
	// These are sizes of records, in bytes, once measure has run. held is what retention cannot delete: the records of
	// unfinished and dead jobs, and all records from limit on. pinned is what jobs keep below the floor, and readable is
	// everything from the floor on.
	held, pinned, readable uint64
}

// check measures the topic and applies the limits. It does nothing if neither the topic nor its queues have changed,
// and no check by age is due.
func (k *keeper) check(ctx context.Context, b basis, in keepInputs, now clock.Time) error {
	t := &k.topic
	limits := in.limits
	queues := k.cfg.Catalog.Consumers.QueuesOf(k.topic.Name)
	in.topic = t.Topic
	for _, q := range queues {
		s := q.Jobs.Summary()
		in.jobs += q.Epoch + s.Sum + uint64(s.Next)
	}
	began := time.Now()
	// A topic that is full by its age is measured each time, so that it accepts produces as soon as its workers catch up.
	isAgeDue := limits.Age > 0 && (k.isWaiting || t.IsFull && k.holding.overdue.all > 0 || began.Sub(k.agedAt) >= keepStep(limits.Age))
	// A full topic is checked even without a change, since its flag may be waiting for minFullTime, or a queue be abandoned.
	needsCheck := in != k.checked || t.IsFull || k.isWaiting || isAgeDue && (t.HasRecords() || t.HasPins())
	k.isSettled = !needsCheck
	k.expiresAt = time.Time{} // after a jump of the clock, the record at the floor may be from the future
	if !needsCheck || t.Pins.IsFilling || began.Before(k.restUntil) {
		return nil
	}
	if isAgeDue {
		k.agedAt = began
	} else {
		limits.Age = 0
	}
	k.holding.dropUnlimited(in)
	if !isAgeDue && !in.sharesSize && !t.HasPins() && !t.IsFull && !t.Config.KeepUnfinished {
		// No limit applies now. Every topic with a queue has a keeper, so a busy one must not cost a survey each round.
		k.checked, k.isSettled, k.hasExpirable = in, true, t.HasRecords()
		return nil
	}
	s, err := k.survey(queues)
	if err == nil && t.Config.KeepUnfinished {
		k.holding = holding{}
		err = k.measure(s)
	} else if err == nil {
		err = k.measureHolding(s, in, isAgeDue, now)
	}
	k.restUntil = began.Add(keepRest * time.Since(began))
	if err != nil {
		return err
	}
	err = errors.Join(k.compareWithOwnSize(ctx, s), k.raiseFloor(ctx, b, s, limits, now))
	if err != nil { // an idle topic would otherwise never be checked again
		return err
	}
	k.checked = in
	k.isSettled = true
	k.hasExpirable = s.floor.Offset < s.limit.Offset
	return nil
}

func keepStep(age time.Duration) time.Duration { return min(age/100, maxKeepStep) }

// limitsUnder returns the limits that the keeper applies, given the cluster's.
func (k *keeper) limitsUnder(cluster Limits) Limits {
	switch c := k.topic.Config; {
	case c.KeepUnfinished:
		return Limits{Age: c.RetainAge, Bytes: c.RetainSize}
	case c.HasOwnRetention():
		return Limits{Age: c.RetainAge}
	case cluster.Age == 0:
		return Limits{}
	}
	return Limits{Age: max(cluster.Age, DeadAge(k.cfg.Catalog, k.topic.Name))}
}

// nextCheck returns when to call check again if the topic and its queues stay as they are. The zero time means the next
// round. isNeeded is false if only a change can make a check necessary.
func (k *keeper) nextCheck(limits Limits, now clock.Time) (at time.Time, isNeeded bool) {
	switch {
	case !k.isSettled, k.topic.IsFull, k.isWaiting:
		return time.Time{}, true
	case k.checked.limits != limits: // no entry announces the end of a doubt, or the voters' agreement
		return time.Time{}, true
	case limits.Age == 0:
		return time.Time{}, false
	case !k.hasExpirable: // one more check, when all its jobs are past their age
		overdueAt := time.Unix(0, k.topic.LastWrite).Add(limits.Age + keepStep(limits.Age))
		return overdueAt, k.topic.HasRecords() && overdueAt.After(now.Now)
	case k.expiresAt.After(now.Now):
		return k.expiresAt, true
	}
	return now.Now.Add(keepStep(limits.Age) - time.Since(k.agedAt)), true
}

// noteExpiry sets expiresAt to the time at which the record at the floor reaches the age. Records expire in order, so
// the topic needs no check by age before then.
func (k *keeper) noteExpiry(floor record.Offset, age time.Duration) {
	if k.cfg.Catalog.Records.TimeIfEvicted(k.topic, floor) != 0 {
		return // not worth a request to the bucket
	}
	if appended, holeEnd, err := k.cfg.Catalog.Records.Probe(k.topic, floor); err == nil && holeEnd == 0 {
		k.expiresAt = time.Unix(0, appended).Add(age)
	}
}

func (k *keeper) survey(queues []*machine.Consumer) (_ *keepSurvey, err error) {
	t := k.topic
	s := &keepSurvey{consumers: queues, floor: entry.Boundary{Position: t.Floor}}
	for _, q := range queues {
		s.queues = append(s.queues, q.Jobs.Clone())
	}
	s.floor.Offset, err = k.cfg.Catalog.Records.Lowest(t)
	if err != nil {
		return nil, err
	}
	s.queues = t.WithFirstQueue(s.queues, s.floor.Offset)
	stopping := s.queues
	if t.ExpiresJobs() && len(queues) > 0 { // no fresh job stops its own age
		stopping = jobs.Tables{jobs.New(t.Next)}
	}
	s.limit, err = k.boundaryAt(t.FloorLimit(stopping, s.floor.Offset))
	return s, err
}

// measure adds the sizes to a survey.
func (k *keeper) measure(s *keepSurvey) error {
	c := k.cfg.Catalog
	t := k.topic
	var errs [4]error
	var fresh uint64
	s.readable, errs[0] = c.Space.BytesFrom(t, t.Floor)
	fresh, errs[1] = c.Space.BytesFrom(t, s.limit.Position)
	s.held, errs[2] = k.held.BytesBelow(c, t, s.queues, s.limit.Offset)
	s.pinned, errs[3] = k.pinned.BytesBelow(c, t, s.queues, s.floor.Offset)
	s.held += fresh
	return errors.Join(errs[:]...)
}

func (k *keeper) boundaryAt(offset record.Offset) (entry.Boundary, error) {
	return boundaryAt(k.cfg.Catalog, k.topic, offset)
}

// compareWithOwnSize decides whether a topic with keep_unfinished is full.
func (k *keeper) compareWithOwnSize(ctx context.Context, s *keepSurvey) error {
	t := &k.topic
	if !t.Config.KeepUnfinished {
		return nil
	}
	var ratio float64
	if t.Config.RetainSize > 0 && !t.IsCopy() { // a copy takes whatever its source has
		ratio = float64(s.held) / float64(t.Config.RetainSize)
	}
	var why string
	if ratio >= 1 {
		why = "its jobs fill its retain_size"
	}
	return k.setFull(ctx, why, ratio)
}

// setFull marks the topic as full for a reason, or clears that mark if there is none. It also updates the metrics.
func (k *keeper) setFull(ctx context.Context, why string, ratio float64) error {
	t := &k.topic
	if t.Config.KeepUnfinished || t.IsFull || ratio >= minReportedRatio {
		var full float64
		if t.IsFull {
			full = 1
		}
		k.metrics.ratio.WithLabelValues(t.Name).Set(ratio)
		k.metrics.full.WithLabelValues(t.Name).Set(full)
		k.hasMetrics = true
	} else {
		k.dropMetrics()
	}
	switch {
	case why != "" && !t.IsFull:
		k.cfg.Logger.Warn("a topic refuses produces; add workers, raise the size, or end the jobs that need never run", "topic", t.Name, "why", why)
		defer func() { k.fullSince = time.Now() }()
		return k.commit(ctx, entry.Keep{Op: entry.SetFull})
	case why == "" && t.IsFull && time.Since(k.fullSince) >= minFullTime:
		k.cfg.Logger.Info("a full topic accepts produces again", "topic", t.Name)
		return k.commit(ctx, entry.Keep{Op: entry.ClearFull})
	}
	return nil
}

func (k *keeper) dropMetrics() {
	if k.hasMetrics {
		k.metrics.ratio.DeleteLabelValues(k.topic.Name)
		k.metrics.full.DeleteLabelValues(k.topic.Name)
		k.hasMetrics = false
	}
}

// raiseFloor raises the floor as far as the limits on size and age ask, which deletes the records of finished jobs. If
// no job is left in the topic's range of pinned records, it proposes an entry even for an unchanged floor, to clear
// that range.
func (k *keeper) raiseFloor(ctx context.Context, b basis, s *keepSurvey, limits Limits, now clock.Time) error {
	t := k.topic
	offset, err := k.offsetWithin(s, uint64(limits.Bytes))
	if err == nil {
		offset, err = k.sparePacked(t, offset)
	}
	if err == nil && limits.Age > 0 && s.floor.Offset < s.limit.Offset {
		offset, err = k.offsetByAge(s, offset, limits.Age, now)
	}
	if err != nil {
		return err
	}
	offset = min(offset, s.limit.Offset) // beyond the limit lie jobs that no queue could pin
	// The floor must not pass a tombstone that has yet to end a job (K3). That bound is applied here and not in the
	// survey. There, the records that only wait for compaction would count as held, and could make the topic full.
	offset = min(offset, t.TombstoneLimit(k.jobsAfter(s, offset), s.floor.Offset))
	offset, err = k.admit(s, offset)
	if err != nil {
		return err
	}
	hasSpentPins := t.HasPins() && !s.queues.Has(t.Pins.From, t.Pins.To)
	if offset == s.floor.Offset && !hasSpentPins {
		return nil
	}
	to, err := k.boundaryAt(offset)
	if err != nil {
		return err
	}
	floors := map[uint64]record.Position{t.ID: to.Position}
	check, err := k.cfg.CheckCuts(ctx, record.BaseTopic(t.Name), floors, time.Now().Add(catalog.IndexPatience))
	if err != nil {
		return err
	}
	if _, isOutdated := k.cfg.Outdated()[t.Name]; isOutdated && offset > s.floor.Offset {
		return lead.ErrOutdatedPlan // a topic block was reloaded during the survey
	}
	raise := func(ctx context.Context) error {
		return k.commit(ctx, entry.Keep{Op: entry.RaiseFloor, From: s.floor, To: to, Checked: check})
	}
	if t.Config.HasOwnRetention() || offset == s.floor.Offset { // the entry carries all that it rests on
		return raise(ctx)
	}
	return k.whileCurrent(ctx, b, func(ctx context.Context) error {
		if k.limitsUnder(b.limits).Age > limits.Age { // a queue has raised its dead_age
			return lead.ErrOutdatedPlan
		}
		return raise(ctx)
	})
}

// jobsAfter returns the jobs that are left once the floor has reached an offset.
func (k *keeper) jobsAfter(s *keepSurvey, offset record.Offset) jobs.Tables {
	if !k.topic.ExpiresJobs() || !k.topic.HasKeys() { // without keys, no caller needs the difference
		return s.queues
	}
	var left jobs.Tables
	for _, q := range s.queues {
		q = q.Clone()
		q.Expire(s.floor.Offset, offset, math.MaxInt)
		left = append(left, q)
	}
	return left
}

// admit returns how far the floor may rise towards an offset without passing a reported start.
func (k *keeper) admit(s *keepSurvey, offset record.Offset) (record.Offset, error) {
	t := k.topic
	if offset == s.floor.Offset {
		k.isWaiting = false
		k.starts.withdraw(byKeeper, t.ID)
		return offset, nil
	}
	to, err := k.boundaryAt(offset)
	if err != nil {
		return 0, err
	}
	floor := k.starts.admit(byKeeper, k.agreedLimits(), entry.Cut{Topic: t.ID, Floor: to.Position, Config: t.Config})
	k.isWaiting = floor < to.Position
	switch {
	case !k.isWaiting:
		return offset, nil
	case floor <= t.Floor:
		return s.floor.Offset, nil
	}
	admitted, err := k.cfg.Catalog.Records.OffsetFrom(t, floor)
	return min(admitted, offset), err
}

// offsetByAge returns the offset to which a limit on age raises the floor, or from if that is higher.
func (k *keeper) offsetByAge(s *keepSurvey, from record.Offset, age time.Duration, now clock.Time) (record.Offset, error) {
	young, err := k.cfg.Catalog.Records.OffsetAt(k.topic, now.Cutoff(age).UnixNano())
	if err != nil {
		return from, err
	}
	to := min(young, s.limit.Offset)
	if to <= from && young < s.limit.Offset && k.isFromFuture(young, now) {
		// One stamp from a wrong clock would otherwise keep all later records until its time has come.
		return k.offsetPastFuture(from, age, now)
	}
	if young == s.floor.Offset && young < s.limit.Offset {
		k.noteExpiry(young, age)
	}
	if to <= from {
		return from, nil
	}
	if err := CheckRecord(k.cfg.Catalog, k.topic, to-1, age, now.WithoutGap(age)); err != nil {
		return from, k.reportTooYoung(err)
	}
	return to, nil
}

func (k *keeper) isFromFuture(offset record.Offset, now clock.Time) bool {
	if newest := k.cfg.Catalog.Records.TimeIfEvicted(k.topic, offset); newest != 0 {
		return newest > now.Future().UnixNano()
	}
	appended, _, err := k.cfg.Catalog.Records.Probe(k.topic, offset)
	return err == nil && appended > now.Future().UnixNano()
}

// offsetPastFuture returns the offset to which the floor may rise when the oldest record has a stamp from the future.
// Such a record counts as old once a later record of any topic has reached the age. The result is at least from.
func (k *keeper) offsetPastFuture(from record.Offset, age time.Duration, now clock.Time) (record.Offset, error) {
	if k.byAge.Age != age {
		k.byAge = Policy{Limits: Limits{Age: age}}
	}
	floor, isRaised := k.nextFloor(&k.byAge, k.topic.Floor, now)
	if !isRaised {
		return from, nil
	}
	to, err := k.cfg.Catalog.Records.OffsetFrom(k.topic, floor)
	return max(from, to), err
}

// offsetWithin returns the offset to which a limit on size raises the floor. The topic may still be too large
// afterwards, because the floor frees nothing where it passes an unfinished job. The next check counts those records as
// pinned, and raises the floor further.
func (k *keeper) offsetWithin(s *keepSurvey, size uint64) (record.Offset, error) {
	switch {
	case size == 0 || s.pinned+s.readable <= size:
		return s.floor.Offset, nil
	case s.held >= size:
		return s.limit.Offset, nil
	}
	offset, err := k.offsetLeaving(s, size-min(s.pinned, size))
	if err != nil || !s.queues.Has(s.floor.Offset, min(offset, s.limit.Offset)) {
		return offset, err
	}
	// The floor passes jobs, so aim a 64th below the size. Otherwise each check might free only a few records, and many would follow.
	return k.offsetLeaving(s, size-min(s.pinned+size/64, size))
}

// offsetLeaving returns the lowest offset from which the topic has at most that many bytes.
func (k *keeper) offsetLeaving(s *keepSurvey, bytes uint64) (record.Offset, error) {
	view := k.cfg.Catalog.View()
	position, err := k.cfg.Catalog.Space.FloorWithin(k.topic, bytes)
	if err == nil && position > k.topic.Floor {
		err = checkExcess(k.cfg.Catalog, k.topic, position, bytes)
	}
	if errors.As(err, new(*withinSizeError)) && k.cfg.Catalog.View() == view {
		k.reportRefusal(err)
		return s.floor.Offset, nil
	}
	if err != nil {
		return 0, err
	}
	return k.cfg.Catalog.Records.OffsetFrom(k.topic, position)
}

// whileCurrent calls f unless the cluster's limits, the topic's settings or its block have changed since the round began. The
// leader must compare them here, because f's entries do not carry them (I36).
func (k *keeper) whileCurrent(ctx context.Context, b basis, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	return k.settled(ctx, func() error {
		t, err := k.cfg.Catalog.FindID(k.topic.ID)
		if err != nil {
			return err
		}
		_, isOutdated := k.cfg.Outdated()[t.Name]
		if isOutdated || t.Config != k.topic.Config || !k.isCurrent(b) {
			return lead.ErrOutdatedPlan
		}
		return f(ctx)
	})
}

func (k *keeper) commit(ctx context.Context, change entry.Keep) error {
	change.Topic = k.topic.Name
	change.ID = k.topic.ID
	change.Config = k.topic.Config
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	v, err := k.node.Propose(ctx, entry.ChangeKeep(change), change.String())
	if err == nil && v == machine.Stale && change.Checked != nil {
		return lead.ErrOutdatedPlan // the cause may be a cut in another partition, which makes no new check of this one due
	}
	return err // any other refusal means that the inputs have changed
}
