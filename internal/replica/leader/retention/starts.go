package retention

import (
	"math"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

const (
	// startLifetime is how long a reported start stays readable at least. Kafka deletes old segments that often.
	startLifetime = 5 * time.Minute
	// The reports within one reportStep all end at the same time. So a partition needs one stored report for each step,
	// however often clients ask.
	reportStep = 30 * time.Second
)

// mechanism names a part of retention that raises the floors of single partitions.
type mechanism int

const (
	byAgeCuts mechanism = iota
	byCutter
	byKeeper
	mechanisms
)

// starts remembers which starts of partitions this node has reported to readers, and which floors retention has decided.
//
// A Kafka client asks for the start, and fetches from it later. If the floor has moved meanwhile, the client by default jumps
// to the end without an error. So a floor waits below each start that was reported in the last startLifetime.
//
// A report names the floor that retention has decided, even if that floor still waits. For example, the floor is 100, and waits
// for a reader although retention has decided on 150. The next reader is told 150, so the floor can go there once the first report
// has ended. If that reader were told 100, a monitor that asks every minute would stop retention for ever.
type starts struct {
	catalog *catalog.Catalog
	epoch   time.Time // the origin of the steps

	// A decision is noted under mu before it is proposed. So a report either names the new floor, or makes it wait.
	mu        sync.Mutex
	reports   map[uint64]keptStarts             // by the partition's id; guarded by mu
	holds     map[uint64]keptStarts             // for transactions, by the id of partition 0; guarded by mu
	sweptAt   int64                             // the step in which ended reports were last dropped; guarded by mu
	decided   [mechanisms]map[uint64]decision   // by the partition's id; guarded by mu
	ageFloors map[time.Duration]record.Position // those that were proposed in this round; guarded by mu
	share     uint64                            // how many bytes may wait in one partition; guarded by mu
	heldShare uint64                            // the same, if they wait for a hold; guarded by mu
}

// keptStart is a position that no floor passes before a step.
type keptStart struct {
	position record.Position
	endsAt   int64
}

// keptStarts ascends by both position and end. A start that is neither lower nor longer than another would be redundant.
type keptStarts []keptStart

func (ks keptStarts) with(added keptStart) keptStarts {
	covers := func(a, b keptStart) bool { return a.position <= b.position && a.endsAt >= b.endsAt }
	if slices.ContainsFunc(ks, func(k keptStart) bool { return covers(k, added) }) {
		return ks
	}
	ks = slices.DeleteFunc(ks, func(k keptStart) bool { return covers(added, k) })
	i := sort.Search(len(ks), func(i int) bool { return ks[i].position > added.position })
	return slices.Insert(ks, i, added)
}

// lowest returns the lowest position, or math.MaxUint64.
func (ks keptStarts) lowest() record.Position {
	if len(ks) == 0 {
		return math.MaxUint64
	}
	return ks[0].position
}

// decision is a floor that retention has decided for a partition.
type decision struct {
	entry.Cut
	limits   Limits          // the cluster's limits when it was decided
	admitted record.Position // how far the floor may be rising now; Cut.Floor unless records wait

	// The records from waitsAt up to Cut.Floor wait for readers, and waitingBytes is their size. Both are 0 if no
	// record waits.
	waitsAt      record.Position
	waitingBytes uint64
	isHeld       bool // some of them wait for a hold
}

func newStarts(c *catalog.Catalog) *starts {
	s := &starts{catalog: c, epoch: time.Now(), reports: make(map[uint64]keptStarts), holds: make(map[uint64]keptStarts)}
	s.forgetDecisions()
	return s
}

// ReportStart returns the position at which a reader should begin the partition with an id. Retention by age or size then
// keeps the records from there on for five minutes, as long as there is free space for them. Only the leader may call it.
func (e *Enforcer) ReportStart(id uint64) (record.Position, error) {
	s := e.starts
	s.mu.Lock()
	defer s.mu.Unlock()
	// Look the topic up under the lock. A copy from the caller could have an old floor, while the decision that raised
	// it is already applied and forgotten. The report would then name deleted records.
	t, err := s.catalog.FindID(id)
	if err != nil {
		return 0, err
	}
	start := t.Floor
	for _, decided := range s.decided {
		if d, ok := decided[id]; ok && d.Config == t.Config {
			start = max(start, e.floorToReport(&t, d))
		}
	}
	if floor := s.ageFloors[t.FloorKey().Age]; floor > start && followsFloorOfAge(s.catalog, &t) {
		start = floor
	}
	start = max(min(start, t.PositionAfter), t.Floor)
	s.note(id, start)
	return start, nil
}

// floorToReport returns the floor that a report names for a decision. If a reload has changed the limits since, the next round
// may keep the records that wait. A reader must not skip those, so it skips only the records whose deletion may be in flight.
func (e *Enforcer) floorToReport(t *catalog.Topic, d decision) record.Position {
	if d.admitted == d.Floor { // the usual case, which needs no look at the limits
		return d.Floor
	}
	if _, isOutdated := e.cfg.Outdated()[t.Name]; isOutdated || d.limits != e.agreedLimits() {
		return d.admitted
	}
	return d.Floor
}

func (s *starts) step() int64 { return int64(time.Since(s.epoch) / reportStep) }

// stepAfter returns the first step that begins after a lifetime.
func (s *starts) stepAfter(lifetime time.Duration) int64 {
	return int64((time.Since(s.epoch)+lifetime)/reportStep) + 1
}

// note adds a report; mu is held.
func (s *starts) note(id uint64, start record.Position) {
	s.reports[id] = s.reports[id].with(keptStart{start, s.stepAfter(startLifetime)})
}

// sweep drops the reports and holds that have ended.
func (s *starts) sweep() {
	s.mu.Lock()
	defer s.mu.Unlock()
	step := s.step()
	if step == s.sweptAt {
		return
	}
	s.sweptAt = step
	dropEnded(s.reports, step)
	dropEnded(s.holds, step)
}

func dropEnded(all map[uint64]keptStarts, step int64) {
	for id, ks := range all {
		all[id] = slices.DeleteFunc(ks, func(k keptStart) bool { return k.endsAt <= step })
		if len(all[id]) == 0 {
			delete(all, id)
		}
	}
}

// forgetDecisions drops all decided floors, which are void once this node's term has ended. The reports stay, since the
// node may be elected again while they last.
func (s *starts) forgetDecisions() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for by := range s.decided {
		if s.decided[by] == nil || len(s.decided[by]) > 0 {
			s.decided[by] = make(map[uint64]decision)
		}
	}
	s.ageFloors = nil
}

// withdraw drops a mechanism's decision for a partition.
func (s *starts) withdraw(by mechanism, id uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.decided[by], id)
}

// withdrawAgeFloors forgets the common floors that the last round proposed. By now they are applied, or have failed.
func (s *starts) withdrawAgeFloors() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ageFloors = nil
}

// admitAgeFloors divides common floors into those that may be proposed, and those that would pass a reported start or a hold.
// For a blocked floor, ageCuts cuts the topics of that age one by one, so that only those partitions wait. It also blocks a floor
// that needs a check of keys.
func (s *starts) admitAgeFloors(floors []entry.Floor) (admitted, blocked []entry.Floor) {
	s.mu.Lock()
	defer s.mu.Unlock()
	byAge := make(map[time.Duration]record.Position, len(floors))
	for _, f := range floors {
		byAge[f.Age] = f.Position
	}
	isBlocked := make(map[time.Duration]bool)
	check := func(t *catalog.Topic, kept keptStarts) {
		age := t.FloorKey().Age
		isPassed := max(kept.lowest(), t.Floor) < min(byAge[age], t.PositionAfter)
		if isPassed && followsFloorOfAge(s.catalog, t) {
			isBlocked[age] = true
		}
	}
	for id, reports := range s.reports {
		if t, err := s.catalog.FindID(id); err == nil {
			check(&t, reports)
		}
	}
	for id, holds := range s.holds {
		first, _ := s.catalog.FindID(id)
		rows, _ := s.catalog.Rows(first.Name) // a deleted topic has none
		for i := range rows {
			check(&rows[i], holds)
		}
	}
	for _, t := range besideSparedJobs(s.catalog) {
		check(&t, keptStarts{{}})
	}
	for _, f := range floors {
		if isBlocked[f.Age] {
			blocked = append(blocked, f)
			continue
		}
		admitted = append(admitted, f)
		if s.ageFloors == nil {
			s.ageFloors = make(map[time.Duration]record.Position)
		}
		s.ageFloors[f.Age] = f.Position
	}
	return admitted, blocked
}
