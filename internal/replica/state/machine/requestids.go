package machine

import (
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/requestid"
	"github.com/logd-io/logd/internal/wire/record"
)

// FindKey returns a Duplicate or OtherRecords if the machine knows a request id. digest is that of the records that now
// come with the id, or 0. A legacy batch has its id unchanged; requestIDIn returns the ids of other parts.
func (m *Machine) FindKey(id record.Key, digest uint32) (_ PartOutcome, known bool) {
	o, known := m.recent.find(id)
	if !known && id != (record.Key{}) && m.Format() >= entry.FormatTables {
		o, known = m.topics.requestIDs.Find(id)
	}
	// Ids from before format 3 have no digest. A retry of such an id must not be refused, so the leader compares its
	// records.
	isCompared := digest != 0 && o.Digest != 0
	if isCompared && digest != o.Digest {
		return PartOutcome{Verdict: OtherRecords, Offset: o.Offset}, true
	}
	return PartOutcome{Verdict: Duplicate, Offset: o.Offset, Verified: isCompared}, known
}

// rememberID adds the new request id of part i.
func (m *Machine) rememberID(id record.Key, offset record.Offset, b *entry.Batch, i int) {
	o := requestid.Original{Offset: offset, Digest: b.Digest(i)}
	// The newest ids are kept apart from the table, so that neither a short age nor a small limit loses them.
	m.recent.add(id, o)
	if s := m.topics; m.Format() >= entry.FormatTables {
		s.requestIDs.Add(b.Principal, id, o, s.Limits.RequestIDs)
	}
}

// advanceTime lets request ids and Kafka's producers expire.
func (m *Machine) advanceTime(t *entry.Tick) {
	// Two leaders may have measured the same time, which must count once.
	if t.Number == m.RequestIDs().Ticks+1 {
		m.kafkaProducers.tick(t.Elapsed)
	}
	s := m.topics
	s.requestIDs.Tick(t.Number, t.Elapsed, s.Limits.RequestIDs, s.Limits.RequestIDAge)
}

// RequestIDs describes the table of request ids. Topics must be enabled.
func (m *Machine) RequestIDs() requestid.Status {
	s := m.topics
	return s.requestIDs.Status(s.Limits.RequestIDs, s.Limits.RequestIDAge)
}

// maxRecentIDs is how many request ids the machine remembers regardless of their age: the newest ones in the log.
const maxRecentIDs = 65536

// recentIDs remembers the newest request ids. When it is full, it evicts the oldest id.
type recentIDs struct {
	byID map[[16]byte]requestid.Original
	ring [][16]byte // ids in log order, starting at ring[head]; full once len == max
	head int        // index of the oldest id once the ring is full
	max  int
}

func newRecentIDs(max int) *recentIDs {
	return &recentIDs{byID: make(map[[16]byte]requestid.Original), max: max}
}

func (k *recentIDs) find(id [16]byte) (o requestid.Original, ok bool) {
	o, ok = k.byID[id]
	return o, ok
}

// add remembers an id, unless it is known.
func (k *recentIDs) add(id [16]byte, o requestid.Original) {
	if _, known := k.byID[id]; known {
		return
	}
	if len(k.ring) < k.max {
		k.ring = append(k.ring, id)
	} else {
		delete(k.byID, k.ring[k.head])
		k.ring[k.head] = id
		k.head = (k.head + 1) % k.max
	}
	k.byID[id] = o
}

// each calls f for every id, oldest first.
func (k *recentIDs) each(f func(id [16]byte, o requestid.Original)) {
	for i := range k.ring {
		id := k.ring[(k.head+i)%len(k.ring)]
		f(id, k.byID[id])
	}
}
