package pack

import (
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"iter"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

// The key file of a run has a row for each record with a key, in the topics that had keys when the run was planned.
// From format 4 on, that includes pinned records.
// Numbers are uvarints unless they have a size.
//
//	file     section... | fence of each section | size of those fences u32 | their CRC-32C u32, seeded with the file's number
//	section  block... | table
//	table    length of the filter | filter | fence of each block
//	fence    first row | byte offset | size | CRC-32C of the block, or of the section's table
//	block    up to 128 rows
//	row      2 * topic id + is a tombstone | key hash 2 × u64 | offset | position - offset
//	         or, with the key of the row before: 0 | Δ offset | Δ position
//
// Tables stay in memory once read, so a lookup reads at most one block.
const (
	blockRows     = 128
	sectionBlocks = 256
	filterBits    = 14 // for each key
	lineBytes     = 64
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// KeyID selects either the records or the tombstones of a key.
type KeyID struct {
	Topic       uint64
	Hash        record.KeyHash
	IsTombstone bool
}

// KeyRow is a record in an index of keys.
type KeyRow struct {
	KeyID
	Offset   record.Offset
	Position record.Position
}

// compare orders rows by topic, key hash and offset, but with all tombstones before all other records. So compaction
// finds the tombstones without walking through long histories.
func (r *KeyRow) compare(o *KeyRow) int {
	switch {
	case r.IsTombstone && !o.IsTombstone:
		return -1
	case r.IsTombstone != o.IsTombstone:
		return 1
	case r.Topic != o.Topic:
		return cmp.Compare(r.Topic, o.Topic)
	case r.Hash[0] != o.Hash[0]:
		return cmp.Compare(r.Hash[0], o.Hash[0])
	}
	return cmp.Or(cmp.Compare(r.Hash[1], o.Hash[1]), cmp.Compare(r.Offset, o.Offset))
}

// KeyRows yields a row for each record of a batch that has a key.
func KeyRows(topic uint64, b *record.Batch) iter.Seq[KeyRow] {
	return func(yield func(KeyRow) bool) {
		for at, rest := b.First, b.Records; len(rest) > 0; at++ {
			var rec []byte
			rec, rest, _ = record.Cut(rest)
			key := record.KeyField(rec)
			if len(key) == 0 {
				continue
			}
			id := KeyID{topic, record.HashKey(key), record.IsTombstone(rec)}
			if !yield(KeyRow{id, at, b.PositionOf(at)}) {
				return
			}
		}
	}
}

func (k *KeyID) tag() uint64 {
	if k.IsTombstone {
		return 2*k.Topic + 1
	}
	return 2 * k.Topic
}

func appendKeyRow(b []byte, r, before *KeyRow) []byte {
	if r.KeyID == before.KeyID {
		return binary.AppendUvarint(binary.AppendUvarint(append(b, 0), uint64(r.Offset-before.Offset)), uint64(r.Position-before.Position))
	}
	b = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(binary.AppendUvarint(b, r.tag()), r.Hash[0]), r.Hash[1])
	return binary.AppendUvarint(binary.AppendUvarint(b, uint64(r.Offset)), uint64(r.Position)-uint64(r.Offset))
}

// keyRow replaces r, the row before, by the next one.
func (p *parser) keyRow(r *KeyRow) {
	tag := p.number()
	if tag == 0 {
		r.Offset += record.Offset(p.number())
		r.Position += record.Position(p.number())
		return
	}
	hash := p.bytes(16)
	if !p.hasFailed {
		r.KeyID = KeyID{tag / 2, record.KeyHash{binary.LittleEndian.Uint64(hash), binary.LittleEndian.Uint64(hash[8:])}, tag%2 == 1}
		r.Offset = record.Offset(p.number())
		r.Position = record.Position(uint64(r.Offset) + p.number())
	}
}

// fence locates a block or a section in a key file, and has its first row, by which a lookup chooses it.
type fence struct {
	first     KeyRow
	at        int64
	size, crc uint32
}

func appendFence(b []byte, f fence) []byte {
	b = binary.AppendUvarint(appendKeyRow(b, &f.first, new(KeyRow)), uint64(f.at))
	return binary.AppendUvarint(binary.AppendUvarint(b, uint64(f.size)), uint64(f.crc))
}

// fences reads one or more fences, up to the end.
func (p *parser) fences() (all []fence) {
	for len(all) == 0 || len(p.rest) > 0 {
		var f fence
		p.keyRow(&f.first)
		f.at = int64(p.number())
		f.size = uint32(p.number())
		f.crc = uint32(p.number())
		all = append(all, f)
	}
	return all
}

// bloom is a Bloom filter in which a key sets one bit in each eighth of one cache line.
type bloom []byte

func (f bloom) bits(k *KeyID) (line []byte, bits uint64) {
	salt := k.tag() * 0x9e3779b97f4a7c15
	return f[(k.Hash[0]^salt)%uint64(len(f)/lineBytes)*lineBytes:][:lineBytes], k.Hash[1] ^ salt
}

func (f bloom) add(k *KeyID) {
	for line, bits := f.bits(k); len(line) > 0; line, bits = line[8:], bits>>8 {
		line[bits&7] |= 1 << (bits >> 3 & 7)
	}
}

func (f bloom) mayHave(k *KeyID) bool {
	for line, bits := f.bits(k); len(line) > 0; line, bits = line[8:], bits>>8 {
		if line[bits&7]&(1<<(bits>>3&7)) == 0 {
			return false
		}
	}
	return true
}

// seedOf returns the seed of a key file's last checksum. It depends on the file's number, so another key file under
// this name fails the check, even if it is intact.
func seedOf(f *manifest.File) uint32 { return uint32(f.Term<<20 + f.Counter) }

// keyWriter writes sorted rows. Its writer keeps the first error.
type keyWriter struct {
	*writer
	rows                     int // in the section
	last                     KeyRow
	sectionFirst, blockFirst KeyRow
	ids                      []KeyID // of the section
	pending, blocks, tables  []byte
}

func (w *keyWriter) addRow(r *KeyRow) {
	if w.rows == 0 {
		w.sectionFirst = *r
	}
	if len(w.pending) == 0 {
		w.blockFirst = *r
		// A lookup reads one block alone, so its first row must not refer to the row before.
		w.last = KeyRow{}
	}
	if r.KeyID != w.last.KeyID {
		w.ids = append(w.ids, r.KeyID)
	}
	w.pending = appendKeyRow(w.pending, r, &w.last)
	w.last = *r
	w.rows++
	if w.rows == blockRows*sectionBlocks {
		w.endSection()
	} else if w.rows%blockRows == 0 {
		w.endRows()
	}
}

func (w *keyWriter) put(first KeyRow, p []byte) fence {
	at := w.write(&w.keys, manifest.File{IsKeys: true}, p)
	return fence{first, at, uint32(len(p)), crc32.Checksum(p, castagnoli)}
}

func (w *keyWriter) endRows() {
	if len(w.pending) > 0 {
		block := w.put(w.blockFirst, w.pending)
		w.blocks = appendFence(w.blocks, block)
		w.pending = w.pending[:0]
	}
}

func (w *keyWriter) endSection() {
	w.endRows()
	if w.rows == 0 {
		return
	}
	filter := make(bloom, (len(w.ids)*filterBits/8/lineBytes+1)*lineBytes)
	for i := range w.ids {
		filter.add(&w.ids[i])
	}
	table := slices.Concat(binary.AppendUvarint(nil, uint64(len(filter))), []byte(filter), w.blocks)
	section := w.put(w.sectionFirst, table)
	w.tables = appendFence(w.tables, section)
	w.rows = 0
	w.ids = w.ids[:0]
	w.blocks = w.blocks[:0]
}

// close returns the durable file. That is zero without rows, and after an error.
func (w *keyWriter) close() (f manifest.File) {
	w.endSection()
	if w.keys == nil {
		return f
	}
	crc := crc32.Update(seedOf(&w.keys.File), castagnoli, w.tables)
	w.put(KeyRow{}, binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(w.tables, uint32(len(w.tables))), crc))
	if w.err == nil {
		w.err = w.keys.publish()
	}
	if w.err == nil {
		f = w.keys.File
		w.keys = nil
	}
	return f
}
