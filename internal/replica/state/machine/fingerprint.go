package machine

import (
	"hash/crc32"

	"github.com/cespare/xxhash/v2"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/row"
)

// The lowest byte of a fingerprint is its version. That follows the cluster's format, so nodes of different releases
// can compare their states.
const (
	legacyFingerprint = 1 // formats 1 and 2
	tablesFingerprint = 3
)

// IsComparable reports whether digest has a version that Fingerprint returns, so that the two can be compared.
func IsComparable(digest uint64) bool {
	return byte(digest) == legacyFingerprint || byte(digest) == tablesFingerprint
}

// Fingerprint returns one number for the whole machine. It covers the rolling hash of the applied entries and
// the resulting state. The newest request ids are many, so each fingerprint covers only a sixteenth of them, chosen
// by the hash.
func (m *Machine) Fingerprint() uint64 {
	h := mix(m.Hash, m.Applied)
	h = mix(mix(mix(h, uint64(m.Next)), uint64(m.Lowest)), m.Bytes)
	for _, c := range []byte(m.Cluster) {
		h = mix(h, uint64(c))
	}
	h = mix(h, uint64(m.producers.order.Len()))
	for e := m.producers.order.Front(); e != nil; e = e.Next() {
		p := e.Value.(*producer)
		h = mix(mixID(h, p.id), p.principalHash)
		h = mix(mix(mix(h, uint64(p.epoch)), p.nextSeq), uint64(p.kept))
		for _, r := range p.window[:p.kept] {
			h = mix(mix(mix(h, r.firstSeq), r.at), uint64(r.count))
			// A legacy batch must hash as it did before parts existed, or nodes of different releases would seem to diverge.
			if r.parts > 0 {
				h = mix(mix(h, uint64(r.parts)), r.skipped)
			}
			for _, partitions := range r.spreads {
				h = mix(h, uint64(partitions))
			}
		}
	}
	const parts = 16
	n := len(m.recent.ring)
	h = mix(h, uint64(n))
	part := int(m.Hash % parts)
	for i := part * n / parts; i < (part+1)*n/parts; i++ {
		// The ids count from the oldest. The ring's own indexes differ on a node that has loaded a checkpoint.
		id := m.recent.ring[(m.recent.head+i)%n]
		o := m.recent.byID[id]
		h = mix(mixID(h, id), uint64(o.Offset))
		// An id without a digest must hash as it did in format 2.
		if o.Digest != 0 {
			h = mix(h, uint64(o.Digest))
		}
	}
	if m.Format() >= entry.FormatTables {
		return m.mixTables(h)&^0xff | tablesFingerprint
	}
	if s := m.topics; s != nil {
		h = mix(h, uint64(crc32.Checksum(s.encode(nil), castagnoli)))
	}
	return h&^0xff | legacyFingerprint
}

func (m *Machine) mixTables(h uint64) uint64 {
	if m.Format() >= entry.FormatExtended {
		// Formats 3 to 5 share their layouts, so nothing else would reveal a wrong first byte of a checkpoint.
		h = mix(h, uint64(m.Format()))
	}
	for _, b := range append(m.topics.linkRows(), row.Append(nil, m.topics, (*topics).fields)) {
		h = mix(h, xxhash.Sum64(b))
	}
	for _, s := range m.sections() {
		if sum := s.rows.Sum(); sum != 0 { // so a new table changes nothing until it is used
			h = mix(mix(mix(h, uint64(s.number)), uint64(s.rows.Len())), sum)
		}
	}
	return h
}

func mixID(h uint64, id [16]byte) uint64 {
	var a, b uint64
	for i := range 8 {
		a = a<<8 | uint64(id[i])
		b = b<<8 | uint64(id[8+i])
	}
	return mix(mix(h, a), b)
}
