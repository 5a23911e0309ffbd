package machine

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/identity"
)

// A checkpoint's state, little endian, counts bounded by the caps of the tables:
//
//	version u8 = 1 | uuid length u8 | uuid
//	| applied u64 | term u64 | next u64 | lowest u64 | bytes u64 | hash u64
//	| producers u32 | producer...   (least recently appended first)
//	| keys u32      | {key 16B, offset u64}...   (oldest first)
//	producer: id 16B | principal hash u64 | epoch u32 | next sequence u64 | kept u8
//	          | kept × {first sequence u64, offset u64, count u32}
const stateVersion = 1

// ErrMalformed reports a state that Encode did not write.
var ErrMalformed = errors.New("malformed checkpoint state")

// Encode returns the whole state, as checkpoints hold it.
func (m *Machine) Encode() []byte {
	size := 2 + len(m.Cluster) + 6*8 + 8 + m.producers.order.Len()*(37+record.Window*20) + len(m.keys.ring)*24
	version := byte(stateVersion)
	if m.topics != nil {
		version, size = topicsVersion, size+m.producers.order.Len()*record.Window*9+m.topics.size()
	}
	b := make([]byte, 0, size)
	b = entry.AppendName(append(b, version), m.Cluster)
	b = entry.AppendU64(b, m.Applied, m.term, uint64(m.Next), uint64(m.Lowest), m.Bytes, m.Hash)
	b = binary.LittleEndian.AppendUint32(b, uint32(m.producers.order.Len()))
	for e := m.producers.order.Front(); e != nil; e = e.Next() {
		p := e.Value.(*producer)
		b = append(b, p.id[:]...)
		b = binary.LittleEndian.AppendUint64(b, p.principalHash)
		b = binary.LittleEndian.AppendUint32(b, p.epoch)
		b = binary.LittleEndian.AppendUint64(b, p.nextSeq)
		b = append(b, byte(p.kept))
		for _, r := range p.window[:p.kept] {
			b = binary.LittleEndian.AppendUint64(b, r.firstSeq)
			b = binary.LittleEndian.AppendUint64(b, r.at)
			b = binary.LittleEndian.AppendUint32(b, r.count)
			if m.topics != nil {
				b = entry.AppendU64(append(b, r.parts), r.skipped)
			}
		}
	}
	b = binary.LittleEndian.AppendUint32(b, uint32(len(m.keys.ring)))
	m.keys.each(func(key [16]byte, offset record.Offset) {
		b = append(b, key[:]...)
		b = binary.LittleEndian.AppendUint64(b, uint64(offset))
	})
	if m.topics != nil {
		b = m.topics.encode(b)
	}
	return b
}

// Decode reads the output of Encode. Arbitrary bytes give an error, and never cause an allocation beyond a
// few times their own size.
func Decode(b []byte) (*Machine, error) {
	c := &entry.Fields{Rest: b}
	v := c.U8()
	if v != stateVersion && v != topicsVersion {
		return nil, fmt.Errorf("%w: version %d", ErrMalformed, v)
	}
	m := New()
	m.Cluster = c.Name()
	m.Applied, m.term = c.U64(), c.U64()
	m.Next, m.Lowest = record.Position(c.U64()), record.Position(c.U64())
	m.Bytes, m.Hash = c.U64(), c.U64()
	n := c.U32()
	if n > maxProducers {
		return nil, fmt.Errorf("%w: %d producers", ErrMalformed, n)
	}
	for range n {
		p := &producer{id: c.ID(), principalHash: c.U64(), epoch: c.U32(), nextSeq: c.U64(), kept: int(c.U8()), positionAfter: m.Next}
		if c.Short || p.kept > record.Window || m.producers.byID[p.id] != nil {
			return nil, fmt.Errorf("%w: producer", ErrMalformed)
		}
		for i := range p.kept {
			p.window[i] = rememberedBatch{firstSeq: c.U64(), at: c.U64(), count: c.U32()}
			if v == topicsVersion {
				p.window[i].parts, p.window[i].skipped = c.U8(), c.U64()
			}
		}
		m.producers.insert(p)
	}
	n = c.U32()
	if n > maxKeys || c.Short {
		return nil, fmt.Errorf("%w: %d request keys", ErrMalformed, n)
	}
	for range n {
		key, off := c.ID(), record.Offset(c.U64())
		if _, ok := m.keys.find(key); ok || c.Short {
			return nil, fmt.Errorf("%w: request key", ErrMalformed)
		}
		m.keys.add(key, off)
	}
	if v == topicsVersion {
		var err error
		if m.topics, err = decodeTopics(c, m.Next); err != nil {
			return nil, err
		}
	}
	if !c.IsDone() || (m.Cluster != "" && identity.CheckCluster(m.Cluster) != nil) {
		return nil, ErrMalformed
	}
	return m, nil
}
