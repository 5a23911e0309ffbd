package sim

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// simRequestID is a request id of the model.
type simRequestID struct {
	key       record.Key
	topic     *simTopic
	part      int // the part's index among its group's parts for the topic
	offset    record.Offset
	spread    *simSpread // set if the leader had divided the part among partitions
	digest    uint32
	principal uint64
	isDated   bool
	age       time.Duration // by the ticks
	applied   time.Time     // by the simulation's clock
}

// requestIDOf returns the request id that h.Parts[i] would get now. Its group begins at from.
func (m *simModel) requestIDOf(h *entry.Batch, from, i int) simRequestID {
	name := h.Parts[i].Topic
	return simRequestID{key: h.Parts[from].Key, topic: m.topic(name), part: partsFor(name, h.Parts[from:i]), digest: h.Digest(i), principal: h.Principal}
}

// findID returns the outcome of a part whose request id is known.
func (m *simModel) findID(want simRequestID) (machine.PartOutcome, bool) {
	for _, keys := range [][]simRequestID{m.keys, m.ids} {
		for _, k := range keys {
			isSamePart := k.key == want.key && k.topic == want.topic && k.part == want.part
			if !isSamePart || (k.spread == nil) != (want.spread == nil) {
				continue
			}
			o := machine.PartOutcome{Verdict: machine.Duplicate, Offset: k.offset}
			switch {
			case k.digest == 0 || want.digest == 0:
			case k.digest == want.digest:
				o.Verified = true
			default:
				o.Verdict = machine.OtherRecords
			}
			if k.spread != nil {
				k.spread.describe(&o)
			}
			return o, true
		}
	}
	return machine.PartOutcome{}, false
}

// remember notes the request id, if there is one, of the part that its topic gets next.
func (m *simModel) remember(index uint64, k simRequestID) {
	if k.key == (record.Key{}) {
		return
	}
	k.offset, k.applied = record.Offset(len(k.topic.records)), time.Now()
	m.keys = append(m.keys, k)
	if len(m.keys) > m.maxNewestIDs {
		m.forgottenIDs[m.keys[0].key] = index
		m.keys = m.keys[1:]
	}
	// A second row may outlast its first one, whose part is then appended again.
	isKnown := k.part < 0 && slices.ContainsFunc(m.ids, func(x simRequestID) bool { return x.key == k.key && x.topic == k.topic && x.part == k.part })
	if m.hasSwitched && !isKnown {
		m.ids = append(m.ids, k)
		m.evict(1)
	}
}

// evict removes at most n ids that exceed the limit.
func (m *simModel) evict(n int) {
	for ; n > 0 && len(m.ids) > int(m.limits.RequestIDs); n-- {
		held := map[uint64]int{}
		for _, k := range m.ids {
			held[k.principal]++
		}
		largest := slices.MaxFunc(slices.Sorted(maps.Keys(held)), func(a, b uint64) int { return held[a] - held[b] })
		i := slices.IndexFunc(m.ids, func(k simRequestID) bool { return k.principal == largest })
		m.ids = slices.Delete(m.ids, i, i+1)
		m.evictedIDs++
	}
}

func (m *simModel) tick(t entry.Tick) {
	if t.Number != m.ticks+1 {
		return
	}
	m.ticks++
	var kept []simRequestID
	for _, k := range m.ids {
		if k.isDated {
			k.age += t.Elapsed
		}
		k.isDated = true
		if k.age < m.limits.RequestIDAge {
			kept = append(kept, k)
		} else if m.onExpiry != nil {
			m.onExpiry(k)
		}
	}
	m.ids = kept
	m.evict(len(m.ids))
}

// compareIDs compares the number of request ids, and those ids whose keys the machine stores unchanged.
func (m *simModel) compareIDs(actual *machine.Machine) error {
	if actual.HasTopics() && actual.RequestIDs().IDs != len(m.ids) {
		return fmt.Errorf("%d request ids, want %d", actual.RequestIDs().IDs, len(m.ids))
	}
	for _, k := range m.ids {
		if o, known := actual.FindKey(k.key, 0); k.topic == m.topics[0] && k.part == 0 && (!known || o.Offset != k.offset) {
			return fmt.Errorf("request id %x of principal %x is lost", k.key, k.principal)
		}
	}
	return nil
}

// checkExpiry checks that the ticks count no more time than has passed; mu is held.
func (o *oracle) checkExpiry(k simRequestID) {
	o.counts.ExpiredIDs++
	if lived := time.Since(k.applied); lived < k.age {
		o.violateLocked("request ids", "%x expires after %v, and the ticks say %v", k.key, lived, k.age)
	}
}
