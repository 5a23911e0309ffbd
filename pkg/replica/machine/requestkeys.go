package machine

import (
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/requestid"
)

// FindKey returns a Duplicate or OtherRecords if the machine knows a request key. digest is that of the records that now
// come with the key, or 0. A legacy batch has its key unchanged; keyIn returns those of other parts.
func (m *Machine) FindKey(key record.Key, digest uint32) (_ PartOutcome, known bool) {
	o, known := m.keys.find(key)
	if !known && key != (record.Key{}) && m.Format() >= entry.FormatTables {
		o, known = m.topics.requestIDs.Find(key)
	}
	isCompared := digest != 0 && o.Digest != 0
	if isCompared && digest != o.Digest {
		return PartOutcome{Verdict: OtherRecords, Offset: o.Offset}, true
	}
	return PartOutcome{Verdict: Duplicate, Offset: o.Offset, Verified: isCompared}, known
}

// rememberKey adds the new request key of part i.
func (m *Machine) rememberKey(key record.Key, offset record.Offset, b *entry.Batch, i int) {
	o := requestid.Original{Offset: offset, Digest: b.Digest(i)}
	m.keys.add(key, o)
	if s := m.topics; m.Format() >= entry.FormatTables {
		s.requestIDs.Add(b.Principal, key, o, s.Limits.RequestIDs)
	}
}

// RequestIDs describes the table of request ids. Topics must be enabled.
func (m *Machine) RequestIDs() requestid.Status {
	s := m.topics
	return s.requestIDs.Status(s.Limits.RequestIDs, s.Limits.RequestIDAge)
}

// maxKeys is how many request keys the machine remembers regardless of their age: the newest ones in the log.
const maxKeys = 65536

// requestKeys remembers the newest request keys. When it is full, it evicts the oldest key.
type requestKeys struct {
	byKey map[[16]byte]requestid.Original
	ring  [][16]byte // keys in log order, starting at ring[head]; full once len == max
	head  int        // index of the oldest key once the ring is full
	max   int
}

func newRequestKeys(max int) *requestKeys {
	return &requestKeys{byKey: make(map[[16]byte]requestid.Original), max: max}
}

func (k *requestKeys) find(key [16]byte) (o requestid.Original, ok bool) {
	o, ok = k.byKey[key]
	return o, ok
}

// add remembers a key, unless it is known.
func (k *requestKeys) add(key [16]byte, o requestid.Original) {
	if _, known := k.byKey[key]; known {
		return
	}
	if len(k.ring) < k.max {
		k.ring = append(k.ring, key)
	} else {
		delete(k.byKey, k.ring[k.head])
		k.ring[k.head] = key
		k.head = (k.head + 1) % k.max
	}
	k.byKey[key] = o
}

// each calls f for every key, oldest first.
func (k *requestKeys) each(f func(key [16]byte, o requestid.Original)) {
	for i := range k.ring {
		key := k.ring[(k.head+i)%len(k.ring)]
		f(key, k.byKey[key])
	}
}
