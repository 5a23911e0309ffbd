package retention

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"sort"

	"github.com/logd-io/logd/internal/base/clock"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// The cluster's limits delete no job, so jobs need another bound. A topic without keep_unfinished refuses produces once its
// jobs exceed its level of the cluster's size, or once those past their age exceed the spare disk. Before that, the queues
// that nobody answers for yield their jobs.

// load is the stored bytes of some jobs. firm is the part that no queue would yield.
type load struct{ all, firm uint64 }

func (l load) plus(m load) load { return load{l.all + m.all, l.firm + m.firm} }

// excess returns how many bytes the queues yield under a limit. They go an eighth below it, so that they yield seldom.
//
// Nothing goes unless an eighth of the limit can. Otherwise a topic that is full of scheduled jobs would lose each of them
// in the moment it becomes due.
func (l load) excess(limit uint64) uint64 {
	if l.all <= limit || l.all-l.firm <= limit/8 {
		return 0
	}
	return l.all - max(limit-limit/8, l.firm+limit/16)
}

// holding is what the jobs of a partition, or of a whole topic, keep on disk.
type holding struct {
	shared  load   // under the cluster's size
	pinned  uint64 // the part of shared.all below the floor
	overdue load   // past their age
}

// dropUnlimited forgets the parts to which no limit applies.
func (h *holding) dropUnlimited(in keepInputs) {
	if !in.sharesSize {
		h.shared, h.pinned = load{}, 0
	}
	if in.limits.Age == 0 {
		h.overdue = load{}
	}
}

// relieve lets queues yield, and decides which topics are full. It looks only at the partitions whose jobs hold something.
func (ks *keepers) relieve(ctx context.Context, b basis, now clock.Time) (err error) {
	var pinned uint64
	wholes := make(map[string]holding, len(ks.holders))
	for name, k := range ks.holders {
		w := wholes[record.BaseTopic(name)]
		wholes[record.BaseTopic(name)] = holding{shared: w.shared.plus(k.holding.shared), overdue: w.overdue.plus(k.holding.overdue)}
		pinned += k.holding.pinned
	}
	ks.pinnedBytes.Store(int64(pinned))
	if len(wholes) == 0 {
		return nil
	}
	// What a queue would yield never makes another topic full, so each kind of load has a level of its own.
	yieldLevel := jobLevel(wholes, b.limits.Bytes, func(l load) uint64 { return l.all })
	fullLevel := jobLevel(wholes, b.limits.Bytes, func(l load) uint64 { return l.firm })
	disk := max(ks.diskBytes(), uint64(ks.cfg.SegmentBytes)) // less frees no file, and the disk has its own refusal
	for name, k := range ks.holders {
		w := wholes[record.BaseTopic(name)]
		var why string
		switch {
		case k.topic.IsCopy(): // it takes whatever its source has
		case w.shared.firm > fullLevel:
			why = "its jobs fill its part of the cluster's retain.size"
		case w.overdue.firm > disk:
			why = "its jobs past their retention period exceed the spare disk space"
		}
		ratio := max(float64(w.shared.firm)/float64(fullLevel), float64(w.overdue.firm)/float64(disk))
		err = errors.Join(err, k.setFull(ctx, why, ratio))
		bytes := max(partOf(w.shared.excess(yieldLevel), k.holding.shared, w.shared), partOf(w.overdue.excess(disk), k.holding.overdue, w.overdue))
		if bytes > 0 && k.isSettled { // otherwise the holding may be outdated
			err = errors.Join(err, k.yield(ctx, b, bytes, now))
			ks.agenda.Again(name)
		}
	}
	return err
}

// jobLevel returns how much of the cluster's size the jobs of one topic may take.
func jobLevel(wholes map[string]holding, size int64, of func(load) uint64) uint64 {
	if size <= 0 {
		return math.MaxUint64
	}
	sizes := make([]uint64, 0, len(wholes))
	for w := range maps.Values(wholes) {
		sizes = append(sizes, of(w.shared))
	}
	return max(shareOf(sizes, uint64(size)), 1)
}

// partOf returns a partition's part of the bytes that its whole topic yields.
func partOf(bytes uint64, partition, whole load) uint64 {
	if bytes == 0 {
		return 0
	}
	return uint64(float64(bytes) * float64(partition.all-partition.firm) / float64(whole.all-whole.firm))
}

func (e *Enforcer) diskBytes() uint64 {
	if e.cfg.DiskBytes == nil {
		return math.MaxUint64
	}
	return e.cfg.DiskBytes()
}

// yielding returns the queues that yield, and the jobs of all queues after they have yielded everything they can.
func (k *keeper) yielding(s *keepSurvey, now clock.Time) (queues []*machine.Consumer, firm jobs.Tables) {
	firm = slices.Clone(s.queues)
	for i, q := range s.consumers {
		if !k.topic.IsCopy() && (q.IsOfReader || k.cfg.Catalog.Consumers.IsAbandoned(q, now)) {
			queues = append(queues, q)
			firm[i] = firm[i].Clone()
			firm[i].Yield(k.topic.Next, record.DueAt(now.Now), math.MaxInt)
		}
	}
	return queues, firm
}

// measureHolding brings k.holding up to date. Its overdue part changes only with a check by age.
func (k *keeper) measureHolding(s *keepSurvey, in keepInputs, isAgeDue bool, now clock.Time) error {
	c := k.cfg.Catalog
	t := k.topic
	if !s.queues.Has(t.Pins.From, t.Next) {
		k.holding = holding{}
		return nil
	}
	if !in.sharesSize && !isAgeDue {
		return nil
	}
	if err := k.measure(s); err != nil {
		return err
	}
	k.storedShare = 1
	if extent, _ := c.Space.Extent(t); extent.Stored < s.pinned+s.readable { // an estimate suffices
		k.storedShare = float64(extent.Stored) / float64(s.pinned+s.readable)
	}
	yielding, firm := k.yielding(s, now)
	loadBelow := func(end record.Offset, all uint64) (l load, err error) {
		kept := all
		if yielding != nil {
			kept, err = k.firm.BytesBelow(c, t, firm, end)
		}
		return load{k.stored(all), k.stored(min(kept, all))}, err
	}
	h := k.holding
	var errs [4]error
	if in.sharesSize {
		h.pinned = k.stored(s.pinned)
		h.shared, errs[0] = loadBelow(t.Next, s.held)
	}
	if isAgeDue {
		young, overdue := s.floor.Offset, s.pinned
		if t.KeepsUnfinished() {
			young, errs[1] = c.Records.OffsetAt(t, now.Cutoff(in.limits.Age).UnixNano())
			overdue, errs[2] = k.overdue.BytesBelow(c, t, s.queues, young)
		}
		h.overdue, errs[3] = loadBelow(young, overdue)
	}
	err := errors.Join(errs[:]...)
	if err == nil {
		k.holding = h
	}
	return err
}

// stored converts the size of some of the topic's records to about what they take on disk.
func (k *keeper) stored(bytes uint64) uint64 { return uint64(float64(bytes) * k.storedShare) }

// yield lets queues drop their oldest jobs, until no queue holds that many stored bytes any more.
func (k *keeper) yield(ctx context.Context, b basis, bytes uint64, now clock.Time) error {
	c := k.cfg.Catalog
	t := k.topic
	s, err := k.survey(c.Consumers.QueuesOf(t.Name))
	if err != nil {
		return err
	}
	queues, firm := k.yielding(s, now)
	var all, kept catalog.JobSizer
	first, end := t.Pins.From, t.FloorLimit(firm, s.floor.Offset)
	before := first + record.Offset(sort.Search(int(end-first), func(i int) bool {
		held, heldErr := all.BytesBelow(c, t, s.queues, first+record.Offset(i))
		stays, staysErr := kept.BytesBelow(c, t, firm, first+record.Offset(i))
		err = errors.Join(err, heldErr, staysErr)
		return err != nil || k.stored(held-min(stays, held)) >= bytes
	}))
	if err != nil {
		return err
	}
	// The next check measures what is left. Until then, nothing more may go.
	k.isSettled = false
	k.checked = keepInputs{}
	k.agedAt = k.agedAt.Add(-maxKeepStep)
	k.holding.shared.all, k.holding.overdue.all = k.holding.shared.firm, k.holding.overdue.firm
	return k.whileCurrent(ctx, b, func(ctx context.Context) error {
		for _, q := range queues {
			// Wait for the outcome even if ctx ends. Otherwise the lock would be released with the entry still queued, and
			// the jobs could be dropped after a change of the settings that keeps them.
			if err := k.cfg.Yield(context.WithoutCancel(ctx), q, before); err != nil {
				return err
			}
			k.cfg.Logger.Warn("a queue yields its oldest jobs, since they would make its topic refuse produces; delete the queue if nobody needs it",
				"topic", q.Topic, "queue", q.Name, "before", before, "created_by_reader", q.IsOfReader)
		}
		return nil
	})
}
