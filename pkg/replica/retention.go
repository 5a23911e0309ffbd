package replica

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/machine"
	"github.com/logd-io/logd/pkg/replica/retention"
)

const (
	// retainPeriod is how often the leader checks for records to delete.
	retainPeriod = time.Second
	// retainTimeout bounds the commits of one round of retention.
	retainTimeout = 10 * time.Second
	// clockGrace is how long a leader may lack a majority of agreeing clocks before it reports the pause.
	clockGrace = 10 * time.Second
	// maxAgeChanges bounds how many changes of topics' retention ages are in flight. Concurrent changes share commits,
	// so retention has to wait for only a few commits.
	maxAgeChanges = 128
)

// Retain replaces Config.Retain, which applies while this node leads. Give every node the same limits. It does not
// block, and does not bring deleted records back.
func (r *Replica) Retain(limits Retain) { r.retention.set(limits) }

// NoteClock takes a reading of another node's clock, as retention.Clocks.Note does.
func (r *Replica) NoteClock(id string, clock, sent, received time.Time) {
	r.clocks.Note(id, clock, sent, received)
	if now, ok := r.clocks.MajorityTime(r.cfg.ID, votersOf(r.View().Peers)); ok {
		r.stamps.Set(now)
		own := r.cfg.Clock().UnixNano()
		if ahead := time.Duration(r.stamps.Correct(own) - own); r.correctsStamps.Swap(ahead > 0) != (ahead > 0) && ahead > 0 {
			r.logger.Warn("the other clocks are ahead of this leader's, so it stamps batches with their time; check time synchronisation",
				"node", r.cfg.ID, "ahead", ahead.Round(time.Second))
		}
	}
}

// Loss describes the records that a change of Retain deletes at once.
type Loss struct {
	From, To record.Position // the records [From, To); the lowest position before and after
	Bytes    int64           // size of this node's segments that are deleted with them
	Left     uint64          // records that are kept
}

// Records returns how many records are deleted.
func (l Loss) Records() uint64 { return uint64(l.To - l.From) }

// Loss returns what new limits would delete. It ignores a limit that has not changed. It uses this node's log and
// clock, whether the node leads or not. An error concerns only the limit on age, and the result is then too
// low. The figures are those of the whole log: they include deleted topics, and topics with an age of their own.
func (r *Replica) Loss(to Retain) (Loss, error) {
	log, now := flooredLog{r.store.Log(), r.topics, r.topics.Floors()[0]}, r.cfg.Clock()
	current, _ := r.retention.get()
	if to.Age == current.Age {
		to.Age = 0
	}
	if to.Bytes == current.Bytes {
		to.Bytes = 0
	}
	from := record.Position(log.Lowest()) // a follower's current limits may never have been in force
	below, err := (&retention.Policy{Limits: to}).Decide(log, now, true)
	if below <= from {
		return Loss{From: from, To: from}, err
	}
	l := Loss{From: from, To: below, Bytes: log.BytesBelow(uint64(below)) - log.BytesBelow(uint64(from))}
	if next := record.Position(log.Visible()); next > below {
		l.Left = uint64(next - below)
	}
	return l, err
}

// retainSetting holds a Retain and signals its changes.
type retainSetting struct {
	mu      sync.Mutex
	current Retain        // guarded by mu
	changed chan struct{} // closed and replaced, under mu, whenever the limits change

	// ageChanges is a FIFO semaphore with maxAgeChanges tokens. A change of a retention age takes one token, and
	// withSettledAges takes all. The first call of retainSetting.set creates it.
	ageChanges *semaphore.Weighted
	// isUnsettled is true if a change that has returned its token may still be in flight. Only a holder of tokens
	// writes it.
	isUnsettled atomic.Bool
}

func (k *retainSetting) set(to Retain) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.current = to
	if k.changed != nil {
		close(k.changed)
	} else {
		k.ageChanges = semaphore.NewWeighted(maxAgeChanges)
	}
	k.changed = make(chan struct{})
}

func (k *retainSetting) get() (Retain, <-chan struct{}) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.current, k.changed
}

// flooredLog is the log as seen by the topics that share one retention age. Their floor is the position below which
// their records are deleted.
type flooredLog struct {
	*commitlog.Log
	topics *catalog.Catalog
	floor  record.Position
}

func (f flooredLog) Lowest() uint64 { return uint64(max(f.floor, f.topics.View().Lowest)) }

// OffsetWithin deletes nothing once there are packs, since the log's start then lies above retained records.
func (f flooredLog) OffsetWithin(bytes int64) uint64 {
	if position := f.Log.OffsetWithin(bytes); f.topics.View().Packed == 0 {
		return position
	}
	return 0
}

// Expired searches the packs, and then the log.
func (f flooredLog) Expired(cutoff, future int64, prev commitlog.Expiry) (commitlog.Expiry, error) {
	v := f.topics.View()
	below, isFinal, err := f.topics.Packs.Expired(v.Runs, record.Position(f.Lowest()), cutoff, future)
	if !isFinal {
		prev, err = f.Log.Expired(cutoff, future, prev)
		// The log counts all that is below its lowest position as expired.
		switch {
		case f.topics.View().Packed != v.Packed:
		case prev.Below > uint64(v.Packed), v.Packed == 0:
			return prev, err
		default:
			return commitlog.Expiry{Below: uint64(below), Scanned: prev.Scanned}, err
		}
	}
	return commitlog.Expiry{Below: uint64(below)}, err
}

// retain is the leader's part of retention: it replicates the floors of the topics and this leader's topic limits. The
// maintenance goroutine of each node then removes the data.
func (e *engine) retain() {
	r := e.r
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	tick := wait.NewTicker(retainPeriod)
	defer tick.Stop()
	var (
		p      *retention.Policy                           // nil while this node does not lead
		byAge  = make(map[time.Duration]*retention.Policy) // the policies of topics with an age of their own
		term   uint64
		since  time.Time // when this node began to lead, or when the clocks last agreed
		paused bool
	)
	for {
		limits, changed := r.retention.get()
		due := tick.C
		var enabled <-chan struct{}
		if next := r.topics.Changed(); limits == (Retain{}) && !r.topics.IsEnabled() {
			due, p, enabled = nil, nil, next
			r.retentionMetrics.paused.Set(0)
		}
		select {
		case <-due:
		case <-enabled:
			continue
		case <-changed:
			continue
		case <-e.stop:
			return
		}
		v := r.View()
		if !v.IsLeader || v.Draining {
			p, paused = nil, false
			r.retentionMetrics.paused.Set(0)
			continue
		}
		if limits != (Retain{}) && r.cfg.AgreedRetain != nil {
			limits = r.cfg.AgreedRetain()
		}
		if p == nil || term != v.Term || p.Limits != limits {
			p, term, since, paused = &retention.Policy{Limits: limits}, v.Term, time.Now(), false
			clear(byAge)
		}
		now := r.cfg.Clock()
		floors := r.topics.Floors()
		clocksAgree := p.Age <= 0 && len(floors) == 1 || r.clocks.IsInAgreement(r.cfg.ID, votersOf(v.Peers), now)
		switch {
		case clocksAgree:
			if paused {
				r.logger.Info("retention by age resumes: the clocks agree again", "node", r.cfg.ID)
			}
			since, paused = time.Now(), false
			r.retentionMetrics.paused.Set(0)
		case !paused && time.Since(since) >= clockGrace:
			paused = true
			r.retentionMetrics.paused.Set(1)
			r.logger.Warn("retention by age is paused: no majority of voters has a clock within a minute of this leader's; check time synchronisation",
				"node", r.cfg.ID, "clock", now.UTC(), "differences", r.clocks.Differences(r.cfg.ID, votersOf(v.Peers), now))
		}
		bounded, cancel := context.WithTimeout(ctx, retainTimeout)
		e.enforceLimits(bounded)
		if !slices.Contains(r.outdatedAges(), 0) { // first, since the policy pauses after each floor that it returns
			if lowest, ok := r.nextFloor(p, floors[0], now, clocksAgree); ok {
				e.raiseFloors(bounded, term, []entry.Floor{{Position: lowest}}, "lowest", lowest, "was", floors[0])
			}
		}
		if raised := r.agedFloors(byAge, floors, now, clocksAgree); raised != nil {
			e.raiseFloors(bounded, term, raised, "age", raised[0].Age, "position", raised[0].Position, "ages", len(raised))
		}
		cancel()
	}
}

// outdatedAges returns the result of Config.OutdatedAges.
func (r *Replica) outdatedAges() []time.Duration {
	if r.cfg.OutdatedAges == nil {
		return nil
	}
	return r.cfg.OutdatedAges()
}

// nextFloor returns the floor that the policy p asks for, and whether that is above the current floor.
func (r *Replica) nextFloor(p *retention.Policy, floor record.Position, now time.Time, clocksAgree bool) (record.Position, bool) {
	log := flooredLog{r.store.Log(), r.topics, floor}
	lowest, err := p.Decide(log, now, clocksAgree)
	if err != nil {
		r.logger.Warn("retention cannot determine the age of records", "node", r.cfg.ID, "err", err)
	}
	return lowest, lowest > record.Position(log.Lowest())
}

// agedFloors returns the floors that must rise for topics with a retention age of their own. It keeps a policy for each
// such age in byAge.
func (r *Replica) agedFloors(byAge map[time.Duration]*retention.Policy, floors map[time.Duration]record.Position, now time.Time, clocksAgree bool) (raised []entry.Floor) {
	maps.DeleteFunc(byAge, func(age time.Duration, _ *retention.Policy) bool { _, used := floors[age]; return !used })
	outdated := r.outdatedAges()
	for age, floor := range floors {
		if age == 0 || slices.Contains(outdated, age) {
			continue
		}
		if byAge[age] == nil {
			byAge[age] = &retention.Policy{Limits: Retain{Age: age}}
		}
		if to, ok := r.nextFloor(byAge[age], floor, now, clocksAgree); ok {
			raised = append(raised, entry.Floor{Age: age, Position: to})
		}
	}
	return raised
}

// raiseFloors commits an entry that raises floors, and logs it with those fields. After a failure the next round,
// or the next leader, decides anew.
func (e *engine) raiseFloors(ctx context.Context, term uint64, floors []entry.Floor, fields ...any) {
	logger := e.r.logger.With("node", e.r.cfg.ID)
	if err := e.commitFloors(ctx, term, floors); err != nil {
		logger.Debug("the leader could not move the lowest position", "err", err)
		return
	}
	e.r.retentionMetrics.moves.Inc()
	logger.Info("lowest position moved", fields...)
}

var errOutdatedFloors = errors.New("the term or the retention period of a topic has changed")

// commitFloors commits floors that were decided in the given term. They are either the single floor for age 0 (the
// cluster's retention), or floors for other ages. A floor affects every topic that has the floor's age when the entry
// is applied. So the last check for outdated ages runs while no change of an age is in flight.
func (e *engine) commitFloors(ctx context.Context, term uint64, floors []entry.Floor) error {
	return e.withSettledAges(ctx, func() error {
		outdated := e.r.outdatedAges()
		if !e.isLeaderIn(term) || slices.ContainsFunc(floors, func(f entry.Floor) bool { return slices.Contains(outdated, f.Age) }) {
			return errOutdatedFloors
		}
		data := entry.SetFloors(floors)
		if floors[0].Age == 0 {
			data = entry.SetLowest(floors[0].Position)
		}
		_, err := e.control(ctx, data, "raise floors")
		return err
	})
}

// RaiseTopicAge sets the age of a topic only if the topic has a shorter age of its own, and reports whether it did.
// It compares while no other change of an age is in flight. It works only on the leader.
func (r *Replica) RaiseTopicAge(ctx context.Context, name string, age time.Duration) (isRaised bool, _ error) {
	e := r.engine.Load()
	if e == nil {
		return false, &NotLeaderError{}
	}
	c := entry.TopicChange{
		Op: entry.Update, Name: name, Config: record.TopicConfig{RetainAge: age}, Fields: record.SetsRetainAge,
		Time: r.stamps.Correct(r.cfg.Clock().UnixNano()),
	}
	err := e.withSettledAges(ctx, func() error {
		if _, err := r.ReadIndex(ctx); err != nil { // a new leader may not have applied its predecessor's changes yet
			return err
		}
		t, err := r.topics.Find(name)
		switch {
		case errors.Is(err, catalog.ErrNotFound):
			return nil
		case err != nil || t.Config.RetainAge == 0 || t.Config.RetainAge >= age:
			return err
		}
		c.ID = t.ID // a caller may delete the topic meanwhile, and create it with a longer age
		v, err := e.controlAgesWithToken(ctx, entry.ChangeTopic(c), c.String())
		isRaised = err == nil && v == machine.Accepted
		return err
	})
	return isRaised, err
}

// withSettledAges waits until this node's pending changes of retention ages have finished, and then calls f.
// New changes wait until f returns.
func (e *engine) withSettledAges(ctx context.Context, f func() error) error {
	k := &e.r.retention
	if k.ageChanges.Acquire(ctx, maxAgeChanges) != nil {
		return context.Cause(ctx)
	}
	defer k.ageChanges.Release(maxAgeChanges)
	if k.isUnsettled.Load() { // commit a barrier: this entry raises no floor, and is applied after the pending change
		if _, err := e.control(ctx, entry.SetLowest(0), "await changes of retention periods"); err != nil {
			return err
		}
		k.isUnsettled.Store(false)
	}
	return f()
}

// controlAges is like e.control, for an entry that may change the retention age of a topic. It never runs at the same
// time as withSettledAges.
func (e *engine) controlAges(ctx context.Context, data []byte, op string) (machine.Verdict, error) {
	if e.r.retention.ageChanges.Acquire(ctx, 1) != nil {
		return 0, context.Cause(ctx)
	}
	defer e.r.retention.ageChanges.Release(1)
	return e.controlAgesWithToken(ctx, data, op)
}

// controlAgesWithToken is controlAges for a caller that holds a token.
func (e *engine) controlAgesWithToken(ctx context.Context, data []byte, op string) (machine.Verdict, error) {
	v, err := e.control(ctx, data, op)
	if err != nil {
		e.r.retention.isUnsettled.Store(true)
	}
	return v, err
}
