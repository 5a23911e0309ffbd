package replica

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/entry"
)

const (
	// retainPeriod is how often the leader looks at what may go.
	retainPeriod = time.Second
	// retainTimeout bounds one entry of retention.
	retainTimeout = 10 * time.Second
	// clockTolerance is how far the clocks of voters may lie from the leader's, and
	// how far in the future a stamp may be that still counts.
	clockTolerance = time.Minute
	// clockGrace is how long a new leader may be without enough clocks before it
	// says so.
	clockGrace = 10 * time.Second
	// ageSteps and the bounds after it say how often age moves the lowest offset:
	// each time is an entry of the log.
	ageSteps   = 100
	minAgeStep = time.Second
	maxAgeStep = 10 * time.Minute
)

// Retain says what the cluster keeps. Zero is no limit.
type Retain struct {
	// Age is how long ago a batch was taken by its leader, whose clock stamped it.
	Age time.Duration
	// Bytes is what the segment files of the leader's log take on its disk,
	// preallocated space included. The newest segment is kept whatever it takes.
	// Segments and checkpoints of other nodes lie elsewhere; DESIGN.md says by how
	// much a node's disk may exceed it.
	Bytes int64
}

// Retain changes what the cluster keeps, from Config's, when this node leads: every
// node should be told the same. It does not block. What has gone stays gone.
func (r *Replica) Retain(keep Retain) { r.keep.set(keep) }

// Loss is what a change of Retain has the cluster give up at once.
type Loss struct {
	From, To uint64 // the records [From, To); the lowest offset before and after
	Bytes    int64  // what this node's segments take that go with them
	Left     uint64 // records that are kept
}

// Records is how many go.
func (l Loss) Records() uint64 { return l.To - l.From }

// Loss tells what would go if the cluster kept only what to says, beyond what goes
// anyway: by this node's log, and its clock, whether it leads or not. An error is about
// age alone, and what it says is then too little. With topics, From and To are positions, and the
// figures include the records between them of topics with an age of their own, which stay.
func (r *Replica) Loss(to Retain) (Loss, error) {
	log, now := floored{r.store.Log(), r.topics.Floors()[0]}, r.cfg.Clock()
	is, _ := r.keep.get()
	from, err := (&policy{Retain: is}).decide(log, now, true)
	if err != nil {
		return Loss{}, err
	}
	below, err := (&policy{Retain: to}).decide(log, now, true)
	if below <= from {
		return Loss{From: from, To: from}, err
	}
	l := Loss{From: from, To: below, Bytes: log.BytesBelow(below) - log.BytesBelow(from)}
	if visible := log.Visible(); visible > below {
		l.Left = visible - below
	}
	return l, err
}

// keep is a Retain that changes.
type keep struct {
	mu      sync.Mutex
	is      Retain        // guarded by mu
	changed chan struct{} // closed and replaced, under mu, whenever is changes
}

func (k *keep) set(to Retain) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.is = to
	if k.changed != nil {
		close(k.changed)
	}
	k.changed = make(chan struct{})
}

func (k *keep) get() (Retain, <-chan struct{}) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.is, k.changed
}

// retained is what a decision about retention looks at.
type retained interface {
	Lowest() uint64
	OffsetWithin(bytes int64) uint64
	Expired(cutoff, future int64, was commitlog.Expiry) (commitlog.Expiry, error)
}

// floored is the log as the topics of one age see it.
type floored struct {
	*commitlog.Log
	floor record.Position
}

func (f floored) Lowest() uint64 { return max(uint64(f.floor), f.Log.Lowest()) }

// policy decides what the cluster gives up. It is the leader's, and begins anew
// with each leadership.
type policy struct {
	Retain
	expiry commitlog.Expiry
	aged   time.Time // when age moved the lowest offset last
}

// decide returns the lowest offset to be kept, as things are now; it is log's own
// when nothing may go. clock says that now can be trusted: without it nothing
// ages. An error is about age alone.
func (p *policy) decide(log retained, now time.Time, clock bool) (lowest uint64, err error) {
	lowest = log.Lowest()
	if p.Bytes > 0 {
		lowest = max(lowest, log.OffsetWithin(p.Bytes))
	}
	if p.Age <= 0 {
		return lowest, nil
	}
	if !clock {
		p.expiry = commitlog.Expiry{} // what was found by a clock that is doubted now
		return lowest, nil
	}
	p.expiry, err = log.Expired(now.Add(-p.Age).UnixNano(), now.Add(clockTolerance).UnixNano(), p.expiry)
	step := min(max(p.Age/ageSteps, minAgeStep), maxAgeStep)
	since := now.Sub(p.aged)
	if p.expiry.Below > lowest && (since >= step || since < 0) {
		lowest, p.aged = p.expiry.Below, now
	}
	return lowest, err
}

// retain is the leader's part in retention: it tells the cluster the floors of
// the topics, and its limits for them. What each node then removes is maintenance's.
func (e *engine) retain() {
	r := e.r
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	tick := time.NewTicker(retainPeriod)
	defer tick.Stop()
	var (
		p      *policy                           // nil while this node does not lead
		byAge  = make(map[time.Duration]*policy) // of topics with an age of their own
		term   uint64
		since  time.Time // when it began to lead, or when the clocks last agreed
		paused bool
	)
	for {
		keep, changed := r.keep.get()
		due := tick.C
		var enabled <-chan struct{}
		if next := r.topics.Changed(); keep == (Retain{}) && !r.topics.IsEnabled() {
			due, p, enabled = nil, nil, next
			r.retained.paused.Set(0)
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
			r.retained.paused.Set(0)
			continue
		}
		if p == nil || term != v.Term || p.Retain != keep {
			p, term, since, paused = &policy{Retain: keep}, v.Term, time.Now(), false
			clear(byAge)
		}
		now := r.cfg.Clock()
		floors := r.topics.Floors()
		clock := p.Age <= 0 && len(floors) == 1 || r.trusting || r.clocks.agree(r.cfg.ID, v.Peers, now)
		switch {
		case clock:
			if paused {
				r.logger.Info("retention by age goes on: the clocks agree again", "node", r.cfg.ID)
			}
			since, paused = time.Now(), false
			r.retained.paused.Set(0)
		case !paused && time.Since(since) >= clockGrace:
			paused = true
			r.retained.paused.Set(1)
			r.logger.Warn("retention by age is paused: no majority of voters has a clock within a minute of this leader's; check time synchronisation",
				"node", r.cfg.ID, "clock", now.UTC(), "differences", r.clocks.differences(r.cfg.ID, v.Peers, now))
		}
		bounded, cancel := context.WithTimeout(ctx, retainTimeout)
		e.enforceLimits(bounded)
		if lowest, ok := r.nextFloor(p, floors[0], now, clock); ok {
			e.raise(bounded, entry.SetLowest(uint64(lowest)), "lowest", lowest, "was", floors[0])
		}
		if raised := r.agedFloors(byAge, floors, now, clock); raised != nil {
			e.raise(bounded, entry.SetFloors(raised), "age", raised[0].Age, "position", raised[0].Position, "ages", len(raised))
		}
		cancel()
	}
}

// nextFloor returns the position to which p raises a floor, if it does.
func (r *Replica) nextFloor(p *policy, floor record.Position, now time.Time, clock bool) (record.Position, bool) {
	log := floored{r.store.Log(), floor}
	lowest, err := p.decide(log, now, clock)
	if err != nil {
		r.logger.Warn("the age of records cannot be told", "node", r.cfg.ID, "err", err)
	}
	return record.Position(lowest), lowest > log.Lowest()
}

// agedFloors returns the floors to raise of topics with an age of their own. It keeps a policy for each
// such age in byAge.
func (r *Replica) agedFloors(byAge map[time.Duration]*policy, floors map[time.Duration]record.Position, now time.Time, clock bool) (raised []entry.Floor) {
	maps.DeleteFunc(byAge, func(age time.Duration, _ *policy) bool { _, used := floors[age]; return !used })
	for age, floor := range floors {
		if age == 0 {
			continue
		}
		if byAge[age] == nil {
			byAge[age] = &policy{Retain: Retain{Age: age}}
		}
		if to, ok := r.nextFloor(byAge[age], floor, now, clock); ok {
			raised = append(raised, entry.Floor{Age: age, Position: to})
		}
	}
	return raised
}

// raise commits an entry that raises floors, and logs it with those fields. After a failure the next round,
// or the next leader, decides anew.
func (e *engine) raise(ctx context.Context, data []byte, fields ...any) {
	logger := e.r.logger.With("node", e.r.cfg.ID)
	if _, err := e.control(ctx, data, "raise floors"); err != nil {
		logger.Debug("lowest offset not moved", "err", err)
		return
	}
	e.r.retained.moves.Inc()
	logger.Info("lowest offset moved", fields...)
}

const (
	// sweepPeriod is how often maintenance looks for segments to remove.
	sweepPeriod = 100 * time.Millisecond
	// idlePeriod is how often it looks while there are none.
	idlePeriod = 5 * time.Second
	// sweepPace is how often it removes one: a filesystem that frees large files
	// keeps writers waiting. A disk that fills up is worse: of more than
	// sweepBacklog of them it removes that part every sweepPeriod, so that what
	// waits is never more than the log grows by in about two seconds.
	sweepPace    = time.Second
	sweepBacklog = 16
)

// sweeping is the pace at which segments are removed.
type sweeping struct{ last time.Time }

// due says how many to remove now, of the segments that wait.
func (s *sweeping) due(now time.Time, waiting int) int {
	if waiting <= sweepBacklog && now.Sub(s.last) < sweepPace {
		return 0
	}
	s.last = now
	return max(waiting/sweepBacklog, 1)
}

// oldest is the age of the oldest readable batch in seconds, by this node's
// clock; 0 when there is none.
func (r *Replica) oldest() float64 {
	log := r.store.Log()
	stamp, ok := log.TimeAt(log.Lowest())
	if !ok {
		return 0
	}
	return max(r.cfg.Clock().Sub(time.Unix(0, stamp)), 0).Seconds()
}
