package machine

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/requestid"
	"github.com/logd-io/logd/internal/wire/record"
)

// The fingerprint covers all state that the machine's decisions depend on, and survives a checkpoint. Equal
// machines have equal fingerprints.
func TestFingerprint(t *testing.T) {
	build := func() *Machine {
		m := New()
		m.Cluster = "00000000-0000-4000-8000-000000000000"
		m.Applied, m.term, m.Next, m.Bytes, m.Hash = 100, 3, 50, 5000, 16
		for i := range byte(5) {
			h := &entry.Batch{Producer: [16]byte{i + 1}, PrincipalHash: uint64(i), Count: 2}
			for k := range uint64(7) {
				h.FirstSeq = 2 * k
				m.producers.append(h, rememberedBatch{at: 10*uint64(i) + k}, 0)
			}
		}
		for i := range 200 {
			m.recent.add([16]byte{byte(i), 1}, requestid.Original{Offset: record.Offset(i)})
		}
		return m
	}
	m := build()
	digest := m.Fingerprint()
	require.Equal(t, digest, build().Fingerprint())
	again, err := Decode(m.Encode())
	require.NoError(t, err)
	require.Equal(t, digest, again.Fingerprint())
	front := func(m *Machine) *producer { return m.producers.order.Front().Value.(*producer) }
	for name, change := range map[string]func(*Machine){
		"hash":      func(m *Machine) { m.Hash ^= 1 << 60 },
		"next":      func(m *Machine) { m.Next++ },
		"lowest":    func(m *Machine) { m.Lowest++ },
		"bytes":     func(m *Machine) { m.Bytes++ },
		"applied":   func(m *Machine) { m.Applied++ },
		"cluster":   func(m *Machine) { m.Cluster = "" },
		"producer":  func(m *Machine) { front(m).id[9] ^= 1 },
		"principal": func(m *Machine) { front(m).principalHash ^= 1 },
		"epoch":     func(m *Machine) { front(m).epoch ^= 1 },
		"sequence":  func(m *Machine) { front(m).nextSeq ^= 1 },
		"window":    func(m *Machine) { front(m).window[2].count ^= 1 },
		"kept":      func(m *Machine) { front(m).kept-- },
		"order":     func(m *Machine) { m.producers.order.MoveToBack(m.producers.order.Front()) },
		"keys":      func(m *Machine) { m.recent.add([16]byte{9, 9}, requestid.Original{Offset: 1}) },
		"a key": func(m *Machine) { // changes all keys, since a fingerprint covers only a sixteenth of them
			for k := range m.recent.byID {
				m.recent.byID[k] = requestid.Original{Offset: m.recent.byID[k].Offset ^ 1<<30}
			}
		},
	} {
		m := build()
		change(m)
		require.NotEqual(t, digest, m.Fingerprint(), name)
	}
	// After the ring has wrapped, the order of the keys counts, not their slots.
	a, b := newRecentIDs(8), newRecentIDs(8)
	for i := range 13 {
		a.add([16]byte{byte(i)}, requestid.Original{Offset: record.Offset(i)})
	}
	a.each(func(k [16]byte, o requestid.Original) { b.add(k, o) })
	x, y := New(), New()
	x.recent, y.recent = a, b
	for h := range uint64(16) {
		x.Hash, y.Hash = h, h
		require.Equal(t, x.Fingerprint(), y.Fingerprint())
	}
}
