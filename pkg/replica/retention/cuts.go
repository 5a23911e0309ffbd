package retention

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/entry"
)

// maxLateLetters is how many bytes of a dead-letter topic may outlive the cluster's age. Any consumer creates a queue, and
// a broken worker fails every job, so dead_age alone could fill the disk.
const maxLateLetters = 1 << 30

// Planner decides the floors that depend on more than a retention age. It keeps nothing between plans, and
// counts what stays from each topic's end. So whatever it cannot read makes it delete less, never more.
type Planner struct {
	Catalog *catalog.Catalog
	// Limits are the cluster's. Their age concerns only dead letters here.
	Limits
	// LogBytes returns the size of the segments from the one with a position on.
	LogBytes func(from record.Position) int64
	// Expired returns the position below which records are older than an age.
	Expired func(age time.Duration) (record.Position, error)
	// IsExempt names topics to leave alone, as if they did not exist.
	IsExempt func(name string) bool
}

// Plan is a Planner's decision.
type Plan struct {
	Cuts []entry.Cut
	// Excess is how far the log takes the disk beyond the cluster's size with what is no retained record. Only a flush frees that.
	Excess int64
	Err    error // the first thing that was unreadable; the cuts are still safe
	// HasOwnSizes says that some topic has a retain_size.
	//
	// Deprecated: Read Config.RetainSize of the catalog's topics.
	HasOwnSizes bool

	deadAges map[uint64]time.Duration // what DeadAge was for the topics that share the cluster's limits, by id
	// unsettled names the topics whose own limits may call for a cut in the next plan, even if they do not change.
	unsettled []string
	refusal   error // why the second check has kept some cuts out of the plan
}

// errMoved says that packing or compaction has changed what a plan has measured.
var errMoved = errors.New("records were packed during the measurement")

// HasRaisedDeadAge reports whether some of the plan's cuts take dead letters that a queue now keeps for longer.
func (p *Plan) HasRaisedDeadAge(c *catalog.Catalog, cuts []entry.Cut) bool {
	return slices.ContainsFunc(cuts, func(cut entry.Cut) bool {
		if cut.Config.HasOwnRetention() {
			return false
		}
		t, err := c.FindID(cut.Topic)
		return err == nil && DeadAge(c, t.Name) > p.deadAges[t.ID]
	})
}

// planning is one run of a Planner.
type planning struct {
	*Planner
	Plan
	view    *catalog.View
	expired map[time.Duration]record.Position
}

// Decide looks at every topic.
func (p *Planner) Decide(ctx context.Context) Plan {
	return p.decide(ctx, p.Catalog.All(), p.canExceed())
}

// decideFor looks at some topics, so it ignores the cluster's size.
func (p *Planner) decideFor(ctx context.Context, names []string) Plan {
	topics := func(yield func(catalog.Topic, error) bool) {
		for _, name := range names {
			t, err := p.Catalog.Find(name)
			if !errors.Is(err, catalog.ErrNotFound) && !yield(t, err) {
				return
			}
		}
	}
	return p.decide(ctx, topics, false)
}

// canExceed reports whether the files are larger than the cluster's size.
func (p *Planner) canExceed() bool {
	v := p.Catalog.View()
	return p.Bytes > 0 && v.Runs.Size()+p.LogBytes(v.LogFloor()) > p.Bytes
}

func (p *Planner) decide(ctx context.Context, topics iter.Seq2[catalog.Topic, error], withPool bool) Plan {
	x := planning{Planner: p, view: p.Catalog.View(), expired: make(map[time.Duration]record.Position)}
	x.deadAges = make(map[uint64]time.Duration)
	shared := newPool(&x)
	for t, err := range topics {
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return Plan{Err: err}
		}
		x.HasOwnSizes = x.HasOwnSizes || t.Config.RetainSize > 0
		if !t.HasRecords() {
			continue
		}
		t = t.NoWait() // a later plan finds the records cached
		isShared := x.applyOwnLimits(&t)
		if withPool {
			shared.add(&t, isShared)
		}
	}
	if withPool {
		cuts := shared.shrink(ctx)
		if len(cuts) > 0 && x.passes(x.checkClusterSize(shared.topics(), cuts)) {
			x.Cuts = append(x.Cuts, cuts...)
		}
	}
	return x.Plan
}

// applyOwnLimits cuts t by its size or its dead_age, and reports whether it shares the cluster's size.
func (x *planning) applyOwnLimits(t *catalog.Topic) (isShared bool) {
	floor := t.Floor
	isUnsettled := false
	switch {
	case t.Config.KeepUnfinished, t.HasPins():
		// A cut knows nothing of jobs, so it would delete the unfinished ones. A keeper handles these topics.
	case x.IsExempt(t.Name):
		isUnsettled = true
	case t.Config.RetainSize > 0:
		to := x.floorForSize(t)
		if to > t.Floor && x.passes(checkTopicSize(x.Catalog, *t, to)) {
			x.cut(t, to)
		}
		// With keys, the result rests on the packer's measurement, which follows later.
		isUnsettled = to > floor || t.HasKeys() && t.Bytes > uint64(t.Config.RetainSize)
	case !t.Config.HasOwnRetention():
		if age := DeadAge(x.Catalog, t.Name); age > 0 {
			x.deadAges[t.ID] = age
			x.expireLetters(t, age)
			isUnsettled = x.Age > 0
		}
		isShared = true
	}
	if isUnsettled || t.Floor != floor { // a cut may fail to commit
		x.unsettled = append(x.unsettled, t.Name)
	}
	return isShared
}

func (x *planning) note(err error) { x.Err = cmp.Or(x.Err, err) }

// passes reports whether the second check of some cuts has found nothing. It notes why they are left out otherwise.
func (x *planning) passes(check error) bool {
	switch {
	case check == nil:
		return true
	case !errors.As(check, new(*withinSizeError)):
		x.note(check)
	case x.Catalog.View() != x.view:
		// The records have moved, so the plan and the check may have seen different sizes. The next plan measures again.
		x.note(errMoved)
	default:
		x.refusal = cmp.Or(x.refusal, check)
	}
	return false
}

// cut raises the floor of t, unless it is that high.
func (x *planning) cut(t *catalog.Topic, floor record.Position) {
	if floor > t.Floor {
		t.Floor = floor
		x.Cuts = append(x.Cuts, entry.Cut{Topic: t.ID, Floor: floor, Config: t.Config})
	}
}

func (x *planning) bytesFrom(t *catalog.Topic, position record.Position) int64 {
	n, err := x.Catalog.BytesFrom(*t, position)
	x.note(err)
	return int64(n)
}

// floorForSize applies the size of t. With "newest" only the records below the clean offset count. They were all current at one
// moment, so the updates of a busy key push no other key out.
func (x *planning) floorForSize(t *catalog.Topic) record.Position {
	size := uint64(t.Config.RetainSize)
	if !t.HasKeys() {
		return x.floorWithin(t, size)
	}
	extent, _ := x.Catalog.Extent(*t) // an estimate, which saves most topics a walk through their runs
	isNewest := t.Config.Keys == record.KeysNewest
	// Before a compaction, replaced records would count, and push the only record of another key out.
	awaitsCompaction := isNewest && (t.Keys.PassedAt == 0 || t.Keys.Clean <= extent.Lowest)
	if extent.Bytes <= size || awaitsCompaction {
		return t.Floor
	} else if !isNewest || t.Keys.Clean >= t.Next {
		return x.floorWithin(t, size)
	}
	var dirty uint64
	clean, _, err := x.Catalog.Locate(*t, t.Keys.Clean)
	if err == nil {
		dirty, err = x.Catalog.BytesFrom(*t, clean)
	}
	x.note(err)
	// Without the size of the newer records, the limit would be too strict.
	if err != nil {
		return t.Floor
	}
	return x.floorWithin(t, size+dirty)
}

// floorWithin is Catalog.FloorWithin, but keeps the newest batch. A larger batch than the limit would otherwise be gone
// before anyone has read it.
func (x *planning) floorWithin(t *catalog.Topic, bytes uint64) record.Position {
	if t.Bytes <= bytes {
		return t.Floor
	}
	floor, err := x.Catalog.FloorWithin(*t, bytes)
	x.note(err)
	if floor < t.PositionAfter {
		return floor
	}
	if newest := uint64(x.bytesFrom(t, t.PositionAfter-1)); newest > bytes {
		return x.floorWithin(t, newest)
	}
	return t.Floor
}

// DeadAge returns the longest dead_age of the queues whose dead letters go to the named topic, or 0 if there is none.
func DeadAge(c *catalog.Catalog, name string) (age time.Duration) {
	source, isDead := strings.CutSuffix(name, record.DeadSuffix)
	if !isDead {
		return 0
	}
	for q := range c.ConsumersFrom(record.Consumer{Topic: source, Queue: true}) {
		if q.Topic != source {
			break
		}
		age = max(age, q.Effective().DeadAge)
	}
	return age
}

// expireLetters applies the cluster's age to a topic of dead letters, since the floor of the age 0 passes those by.
func (x *planning) expireLetters(t *catalog.Topic, deadAge time.Duration) {
	if x.Age <= 0 || x.expiredAt(x.Age) <= t.Floor {
		return
	}
	floor := min(x.expiredAt(x.Age), max(x.expiredAt(deadAge), x.floorWithin(t, maxLateLetters)))
	if floor >= t.PositionAfter || floor > t.Floor && x.bytesFrom(t, floor) < x.bytesFrom(t, t.Floor) {
		x.cut(t, floor)
	}
}

func (x *planning) expiredAt(age time.Duration) record.Position {
	position, isKnown := x.expired[age]
	if !isKnown {
		var err error
		position, err = x.Expired(age)
		x.expired[age] = position
		x.note(err)
	}
	return position
}
