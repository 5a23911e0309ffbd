package retention

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// maxLateLetters is how many bytes of a dead-letter topic may outlive the cluster's age. Any consumer creates a queue, and
// a broken worker fails every job, so dead_age alone could fill the disk.
const maxLateLetters = 1 << 30

// Planner decides the floors of single topics: for a topic's size, for the cluster's size, and for the age of dead
// letters. It remembers nothing between plans. It adds up the records that stay, from a topic's newest to its oldest,
// so a record that it cannot read makes it delete less, never more.
type Planner struct {
	Catalog *catalog.Catalog
	// Limits are the cluster's. A Planner applies their age only to dead-letter topics.
	Limits
	// LogBytes returns the size of the segment that has a position, plus that of all later segments.
	LogBytes func(from record.Position) int64
	// PinnedBytes is what the jobs below their topics' floors take of the cluster's size.
	PinnedBytes int64
	// Expired returns the position below which records are older than an age.
	Expired func(age time.Duration) (record.Position, error)
	// IsExempt names topics to leave alone, as if they did not exist.
	IsExempt func(name string) bool
}

// Plan is a Planner's decision.
type Plan struct {
	Cuts []entry.Cut
	// Excess is how many bytes the disk holds beyond the cluster's size even after the cuts, because the log's segments
	// also contain deleted records and entries such as leases. No cut frees those bytes; only a flush does.
	Excess int64
	Err    error // the first thing that was unreadable; the cuts are still safe

	deadAges map[uint64]time.Duration // what DeadAge was for the topics that share the cluster's limits, by id
	// unsettled names the topics that the next plan must visit again even if they do not change, since their own limits
	// may then need a cut.
	unsettled []string
	flushTo   record.Position // the log must be packed up to here before a retention.bytes can apply
	refusal   error           // why the second check has kept some cuts out of the plan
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
		if !t.HasRecords() {
			continue
		}
		t = t.NoWait() // a later plan finds the records cached
		isShared := x.applyOwnLimits(&t)
		if withPool {
			shared.add(&t, isShared)
		}
	}
	if withPool && !p.Catalog.View().CanShow(&x.view.Manifest) {
		x.note(errMoved) // the purge has forgotten aborted records that the packs of this plan still have
	} else if withPool {
		cuts := shared.shrink(ctx)
		if len(cuts) > 0 && x.passes(x.checkClusterSize(shared.topics(), cuts, shared.rest, shared.freshBytes())) {
			x.Cuts = append(x.Cuts, cuts...)
		}
	}
	return x.Plan
}

// applyOwnLimits cuts t by its retain_size or its dead_age. It reports whether t counts towards the cluster's size.
func (x *planning) applyOwnLimits(t *catalog.Topic) (isShared bool) {
	floor := t.Floor
	isUnsettled := false
	switch {
	case t.Config.KeepUnfinished, t.Pins.IsFilling:
		// A keeper handles these topics.
	case x.IsExempt(t.Name):
		isUnsettled = true
	case t.Config.RetainSize > 0 && countsPacked(x.Catalog, t):
		isUnsettled = x.applyPackedSize(t)
	case t.Config.RetainSize > 0:
		to := x.floorForSize(t)
		if to > t.Floor && x.passes(checkTopicSize(x.Catalog, *t, to)) {
			x.cut(t, to)
		}
		// The size of a topic with keys comes from the packer's last measurement. The packer may measure more later,
		// without any change of the topic.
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

// passes takes the result of a second check, and reports whether the checked cuts may enter the plan. If not, it
// records the reason in the plan.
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

// cut adds a cut to the plan, and raises the floor in t to match. It does nothing if the floor is already that high.
func (x *planning) cut(t *catalog.Topic, floor record.Position) {
	if floor > t.Floor && pinsJobs(t) {
		limit, err := cutLimit(x.Catalog, *t)
		x.note(err)
		floor = min(floor, limit)
	}
	if floor > t.Floor {
		t.Floor = floor
		x.Cuts = append(x.Cuts, entry.Cut{Topic: t.ID, Floor: floor, Config: t.Config})
	}
}

func (x *planning) bytesFrom(t *catalog.Topic, position record.Position) int64 {
	n, err := x.Catalog.Space.BytesFrom(*t, position)
	x.note(err)
	return int64(n)
}

// floorForSize returns the floor with which t fits its retain_size.
//
// With keys = "newest", only the records below the clean offset count, since compaction has left one for each key
// there. Otherwise a million updates of one key, which the next compaction removes anyway, would push the only records
// of other keys out.
func (x *planning) floorForSize(t *catalog.Topic) record.Position {
	size := uint64(t.Config.RetainSize)
	if !t.HasKeys() {
		return x.floorWithin(t, size)
	}
	extent, _ := x.Catalog.Space.Extent(*t) // an estimate, which saves most topics a walk through their runs
	isNewest := t.Config.Keys == record.KeysNewest
	// Before a compaction, replaced records would count, and push the only record of another key out.
	awaitsCompaction := isNewest && (t.Keys.PassedAt == 0 || t.Keys.Clean <= extent.Lowest)
	if extent.Bytes <= size || awaitsCompaction {
		return t.Floor
	} else if !isNewest || t.Keys.Clean >= t.Next {
		return x.floorWithin(t, size)
	}
	var dirty uint64
	clean, _, err := x.Catalog.Records.Locate(*t, t.Keys.Clean)
	if err == nil {
		dirty, err = x.Catalog.Space.BytesFrom(*t, clean)
	}
	x.note(err)
	// Without the size of the newer records, the limit would be too strict.
	if err != nil {
		return t.Floor
	}
	return x.floorWithin(t, size+dirty)
}

// floorWithin is Space.FloorForSize, which keeps the newest committed batch.
func (x *planning) floorWithin(t *catalog.Topic, bytes uint64) record.Position {
	if t.Bytes <= bytes {
		return t.Floor
	}
	floor, err := x.Catalog.Space.FloorForSize(*t, bytes)
	x.note(err)
	return floor
}

// DeadAge returns the longest dead_age of the queues whose dead letters go to the named topic, or 0 if there is none.
func DeadAge(c *catalog.Catalog, name string) (age time.Duration) {
	source, isDead := strings.CutSuffix(name, record.DeadSuffix)
	if !isDead {
		return 0
	}
	for q := range c.Consumers.From(record.Consumer{Topic: source, Queue: true}) {
		if q.Topic != source {
			break
		}
		age = max(age, q.Effective().DeadAge)
	}
	return age
}

// expireLetters applies the cluster's age to a dead-letter topic, which the common floor of that age skips. A dead
// letter stays until it has reached both the cluster's age and deadAge. But if the topic has more than maxLateLetters
// bytes, its oldest dead letters go at the cluster's age.
//
// For example, the cluster keeps 1 day, and dead_age is 14 days. A dead letter then stays for 14 days, or, once 1 GiB
// of newer ones follow it, for at least 1 day.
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
