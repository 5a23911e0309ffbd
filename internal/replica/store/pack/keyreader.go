package pack

import (
	"encoding/binary"
	"hash/crc32"
	"slices"
	"sort"
	"sync/atomic"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

// keyIndex is what stays in memory of a key file.
type keyIndex struct {
	sections []fence
	tables   []atomic.Pointer[keyTable]
	bytes    atomic.Int64
}

type keyTable struct {
	filter bloom
	blocks []fence
}

// fenceBytes is the size of a fence in memory.
const fenceBytes = 64

// KeyMemory returns the memory that the tables of key files take.
func (s *Store) KeyMemory() (bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.files {
		if x := l.keys.Load(); x != nil {
			bytes += x.bytes.Load()
		}
	}
	return bytes
}

// KeyReader reads a key file. It keeps the last block, so lookups in ascending order read each block once. After a failure it
// finds nothing, so its caller must check Err. One goroutine uses it.
type KeyReader struct {
	Err error // ErrMissing, or a *commitlog.CorruptError

	s              *Store
	file           *manifest.File
	index          *keyIndex // nil: there are no rows
	section, block int       // of rows, unless that is empty
	rows           []KeyRow
	at             int // the index of the next row in rows
	buf            []byte
}

// Open points r at a key file, and returns r. f is zero for a run without keys, which then has no rows. r keeps its
// buffers, and also an earlier error.
func (r *KeyReader) Open(s *Store, f *manifest.File) *KeyReader {
	r.s = s
	r.file = f
	r.index = nil
	r.rows = r.rows[:0]
	if !f.IsKeys || r.Err != nil {
		return r
	}
	var l *localFile
	l, r.Err = s.find(*f)
	if r.Err != nil {
		return r
	}
	r.index = l.keys.Load()
	if r.index != nil {
		return r
	}
	r.buf, r.Err = s.readStored(r.buf, *f, Frame{At: f.Size - trailerBytes, Stored: trailerBytes})
	if r.Err != nil {
		return r
	}
	at := fence{size: binary.LittleEndian.Uint32(r.buf), crc: binary.LittleEndian.Uint32(r.buf[4:])}
	x := new(keyIndex)
	at.at = f.Size - trailerBytes - int64(at.size)
	ok := r.read(&at, seedOf(f), func(p *parser) { x.sections = p.fences() })
	if ok {
		x.tables = make([]atomic.Pointer[keyTable], len(x.sections))
		r.index = x
		l.keys.Store(x)
	}
	return r
}

// read passes verified bytes to parse.
func (r *KeyReader) read(at *fence, seed uint32, parse func(*parser)) (ok bool) {
	r.buf, r.Err = r.s.readStored(r.buf, *r.file, Frame{At: at.at, Stored: int64(at.size)})
	if r.Err == nil {
		p := parser{r.buf, crc32.Update(seed, castagnoli, r.buf) != at.crc}
		if !p.hasFailed {
			parse(&p)
		}
		if p.hasFailed {
			r.Err = r.s.reportCorrupt(*r.file, at.at, errMalformed)
		}
	}
	if r.Err != nil {
		// The reader stops here. A later read would overwrite Err, and the corrupt part would pass for absent keys.
		r.rows = r.rows[:0]
		r.index = nil
	}
	return r.Err == nil
}

// table returns nil after a failure.
func (r *KeyReader) table(section int) *keyTable {
	if t := r.index.tables[section].Load(); t != nil {
		return t
	}
	t := new(keyTable)
	ok := r.read(&r.index.sections[section], 0, func(p *parser) {
		// The table outlives the reader's buffer.
		t.filter = slices.Clone(p.bytes(p.number()))
		t.blocks = p.fences()
		p.hasFailed = p.hasFailed || len(t.filter) < lineBytes || t.blocks[0].first != r.index.sections[section].first
	})
	if !ok {
		return nil
	}
	if r.index.tables[section].CompareAndSwap(nil, t) {
		r.index.bytes.Add(int64(cap(t.filter) + cap(t.blocks)*fenceBytes))
	}
	return t
}

// load puts the reader before the first row of a block.
func (r *KeyReader) load(section, block int) (ok bool) {
	r.at = 0
	if len(r.rows) > 0 && r.section == section && r.block == block {
		return true
	}
	r.section, r.block = section, block
	r.rows = slices.Grow(r.rows[:0], blockRows)
	t := r.table(section)
	if t == nil {
		return false
	}
	return r.read(&t.blocks[block], 0, func(p *parser) {
		var last KeyRow
		for len(p.rest) > 0 && len(r.rows) < blockRows {
			p.keyRow(&last)
			r.rows = append(r.rows, last)
		}
		// Lookups choose a block by its fence, so a block that begins elsewhere would hide rows.
		matchesFence := len(r.rows) > 0 && r.rows[0] == t.blocks[block].first
		if len(p.rest) > 0 || !matchesFence {
			p.hasFailed = true
		}
	})
}

// lastBefore returns the last fence that begins before a row, or -1.
func lastBefore(fences []fence, target *KeyRow) int {
	return sort.Search(len(fences), func(i int) bool { return fences[i].first.compare(target) >= 0 }) - 1
}

// seekIn is Seek within the section that has the row before the target.
func (r *KeyReader) seekIn(section int, target *KeyRow) (ok bool) {
	t := r.table(section)
	if t != nil {
		ok = r.load(section, max(lastBefore(t.blocks, target), 0))
	}
	r.at = sort.Search(len(r.rows), func(i int) bool { return r.rows[i].compare(target) >= 0 })
	return ok
}

// Seek returns the first row from a key's offset on, as Next does. It may be another key's.
func (r *KeyReader) Seek(id KeyID, from record.Offset) *KeyRow {
	if r.index != nil {
		target := KeyRow{KeyID: id, Offset: from}
		r.seekIn(max(lastBefore(r.index.sections, &target), 0), &target)
	}
	return r.Next()
}

// hasTopic reports whether the file has any row of a topic.
func (r *KeyReader) hasTopic(topic uint64) bool {
	return slices.ContainsFunc([]bool{false, true}, func(isTombstone bool) bool {
		found := r.Seek(KeyID{Topic: topic, IsTombstone: isTombstone}, 0)
		return found != nil && found.Topic == topic
	})
}

// first returns the file's first row.
func (r *KeyReader) first() *KeyRow { return r.Seek(KeyID{IsTombstone: true}, 0) }

// Next returns the next row, which is valid until the next call, or nil at the end.
func (r *KeyReader) Next() *KeyRow {
	if r.index == nil {
		return nil
	}
	if r.at == len(r.rows) {
		section, block := r.section, r.block+1
		if block == len(r.table(section).blocks) {
			section, block = section+1, 0
		}
		if section == len(r.index.sections) {
			return nil
		}
		if !r.load(section, block) {
			return nil
		}
	}
	r.at++
	return &r.rows[r.at-1]
}

// Last returns a key's last row below an offset.
func (r *KeyReader) Last(id KeyID, below record.Offset) (_ KeyRow, ok bool) {
	if r.index == nil {
		return KeyRow{}, false
	}
	target := KeyRow{KeyID: id, Offset: below}
	section := lastBefore(r.index.sections, &target)
	if section < 0 {
		return KeyRow{}, false
	}
	if t := r.table(section); t == nil || !t.filter.mayHave(&id) {
		return KeyRow{}, false
	}
	ok = r.seekIn(section, &target)
	if !ok || r.at == 0 || r.rows[r.at-1].KeyID != id {
		return KeyRow{}, false
	}
	return r.rows[r.at-1], true
}
