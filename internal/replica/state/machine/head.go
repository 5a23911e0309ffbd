package machine

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/replica/state/requestid"
	"github.com/logd-io/logd/internal/wire/record"
)

// The head is the part of a checkpoint's state that every format has. Integers are little endian.
//
//	head      uuid length u8 | uuid | applied u64 | term u64 | next u64 | lowest u64 | bytes u64 | hash u64
//	          | producers u32 | producer...   (least recently appended first)
//	          | request ids u32 | {id 16B, offset u64, from format 3 on: digest u32}...   (oldest first)
//	producer  id 16B | principal hash u64 | epoch u32 | next sequence u64 | kept u8
//	          | kept × {first sequence u64, at u64, count u32, from format 2 on: parts u8, skipped u64}

// appendHead appends the state from the uuid to the request ids.
func (m *Machine) appendHead(b []byte) []byte {
	b = slices.Grow(b, 128+m.producers.order.Len()*(37+record.Window*29)+len(m.recent.ring)*28)
	b = entry.AppendName(b, m.Cluster)
	b = entry.AppendU64(b, m.Applied, m.term, uint64(m.Next), uint64(m.Lowest), m.Bytes, m.Hash)
	b = binary.LittleEndian.AppendUint32(b, uint32(m.producers.order.Len()))
	// The order is part of the state. In another order, a restored node would forget other producers than its peers (I2).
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
	b = binary.LittleEndian.AppendUint32(b, uint32(len(m.recent.ring)))
	m.recent.each(func(id [16]byte, o requestid.Original) {
		b = append(b, id[:]...)
		b = binary.LittleEndian.AppendUint64(b, uint64(o.Offset))
		if m.Format() >= entry.FormatTables {
			b = binary.LittleEndian.AppendUint32(b, o.Digest)
		}
	})
	return b
}

// decodeHead reads the output of appendHead into a new machine.
func (m *Machine) decodeHead(c *entry.Fields, hasTopics bool) error {
	m.Cluster = c.Name()
	m.Applied = c.U64()
	m.term = c.U64()
	m.Next = record.Position(c.U64())
	m.Lowest = record.Position(c.U64())
	m.Bytes = c.U64()
	m.Hash = c.U64()
	n := c.U32()
	if n > maxProducers {
		return fmt.Errorf("%d producers", n)
	}
	for range n {
		// No checkpoint has positionAfter. The highest possible value makes CanRecognize err towards a refusal.
		p := &producer{id: c.ID(), principalHash: c.U64(), epoch: c.U32(), nextSeq: c.U64(), kept: int(c.U8()), positionAfter: m.Next}
		if c.Short || p.kept > record.Window || m.producers.byID[p.id] != nil {
			return errors.New("producer")
		}
		for i := range p.kept {
			p.window[i] = rememberedBatch{firstSeq: c.U64(), at: c.U64(), count: c.U32()}
			if hasTopics {
				p.window[i].parts = c.U8()
				p.window[i].skipped = c.U64()
			}
		}
		m.producers.insert(p)
	}
	n = c.U32()
	if n > maxRecentIDs || c.Short {
		return fmt.Errorf("%d request keys", n)
	}
	for range n {
		id := c.ID()
		o := requestid.Original{Offset: record.Offset(c.U64())}
		if m.Format() >= entry.FormatTables {
			o.Digest = c.U32()
		}
		if _, ok := m.recent.find(id); ok || c.Short {
			return errors.New("request key")
		}
		m.recent.add(id, o)
	}
	if m.Cluster == "" {
		return nil
	}
	return identity.CheckCluster(m.Cluster)
}

// spreadRows returns a row for each remembered batch with spread parts. In the head, they could exceed table.MaxRow.
//
//	spreads  producer id 16B | index in its window u8 | for each part: partitions u32
func (t *producers) spreadRows() (rows [][]byte) {
	for e := t.order.Front(); e != nil; e = e.Next() {
		p := e.Value.(*producer)
		for i, r := range p.window[:p.kept] {
			if r.spreads == nil {
				continue
			}
			b := append(slices.Clone(p.id[:]), byte(i))
			for _, partitions := range r.spreads {
				b = binary.LittleEndian.AppendUint32(b, uint32(partitions))
			}
			rows = append(rows, b)
		}
	}
	return rows
}

// restoreSpreads reads a row of spreadRows.
func (t *producers) restoreSpreads(b []byte) error {
	f := entry.Fields{Rest: b}
	p := t.byID[f.ID()]
	i := int(f.U8())
	if p == nil || i >= p.kept {
		return errors.New("spreads of an unknown batch")
	}
	r := &p.window[i]
	for part := range int(r.parts) {
		r.noteSpread(part, uint16(f.U32()))
	}
	if !f.IsDone() {
		return errors.New("spreads of other parts")
	}
	return nil
}
