package machine

import "hash/crc32"

// fingerprintVersion is the lowest byte of every fingerprint. A change of what goes into a
// fingerprint raises it, since fingerprints of two versions cannot be compared.
const fingerprintVersion = 1

// IsComparable reports whether digest has the version of this package's Fingerprint, so that the two can be
// compared.
func IsComparable(digest uint64) bool { return byte(digest) == fingerprintVersion }

// Fingerprint returns one number for the whole machine. It covers the rolling hash of the applied entries and
// the resulting state. The request keys are many, so each fingerprint covers only a sixteenth of them, chosen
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
			if r.parts > 0 {
				h = mix(mix(h, uint64(r.parts)), r.skipped)
			}
		}
	}
	const parts = 16
	n := len(m.keys.ring)
	h = mix(h, uint64(n))
	part := int(m.Hash % parts)
	for i := part * n / parts; i < (part+1)*n/parts; i++ {
		key := m.keys.ring[(m.keys.head+i)%n]
		h = mix(mixID(h, key), uint64(m.keys.byKey[key]))
	}
	if s := m.topics; s != nil {
		h = mix(h, uint64(crc32.Checksum(s.encode(make([]byte, 0, s.size())), castagnoli)))
	}
	return h&^0xff | fingerprintVersion
}

func mixID(h uint64, id [16]byte) uint64 {
	var a, b uint64
	for i := range 8 {
		a, b = a<<8|uint64(id[i]), b<<8|uint64(id[8+i])
	}
	return mix(mix(h, a), b)
}
