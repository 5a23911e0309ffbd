// Package requestid holds the request ids of format 3. An id leaves the table when it expires, or when the table is full
// and its principal holds the most (M3).
//
// The table reads no clock. Its time is the sum of the ticks in the log, and the first tick after an id dates it. Equal
// calls leave equal ids, sums and snapshots; only the layout in memory differs between nodes.
package requestid

import (
	"container/heap"
	"hash/maphash"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/logd-io/logd/internal/wire/record"
)

// These constants decide verdicts, so they are part of the format: nodes that differ in them diverge.
const (
	// Max is the highest limit. A higher one counts as Max.
	Max = 100_000_000
	// Shared is the principal of the ids that have none of their own.
	Shared = 0
	// maxPrincipals bounds the memory that principals take. Further ones count as Shared.
	maxPrincipals = 250_000
	// maxRemovals is the most ids that one tick removes (M1).
	maxRemovals = 65_536
)

// Original describes the records that were appended with a request id.
type Original struct {
	Offset record.Offset
	Digest uint32 // 0 if the leader has not computed one
}

// id takes 24 bytes. An embedded Original would add padding.
type id struct {
	hash   hash
	digest uint32
	offset record.Offset
}

type hash [12]byte

// shorten returns a hash that depends on every byte of the request id.
func shorten(full record.Key) hash {
	le.PutUint64(full[:], le.Uint64(full[:])^xxhash.Sum64(full[8:]))
	return hash(full[:])
}

// Table is a set of request ids. It is not safe for concurrent use, but its snapshots are.
type Table struct {
	clock
	count int
	sum   uint64 // of the ids' checksums

	blocks          blocks
	index           index
	principals      map[uint64]*principal
	largest, oldest ranking
}

// New returns an empty table.
func New() *Table {
	t := &Table{principals: make(map[uint64]*principal), largest: ranking{order: bySize}, oldest: ranking{order: byAge}}
	t.index.seed = maphash.MakeSeed()
	t.index.blocks = &t.blocks
	return t
}

// Len returns the number of ids.
func (t *Table) Len() int { return t.count }

// Find looks up a request id.
func (t *Table) Find(full record.Key) (_ Original, known bool) {
	if x := t.index.find(shorten(full)); x != nil {
		return Original{x.offset, x.digest}, true
	}
	return Original{}, false
}

// Add adds an id, unless it is known. Beyond the limit it evicts one id, so only ticks shrink the table to a lowered limit.
func (t *Table) Add(principal uint64, full record.Key, o Original, limit uint32) {
	if len(t.principals) >= maxPrincipals && t.principals[principal] == nil {
		principal = Shared
	}
	// The next tick dates the id. The last one may be long ago, and would make it expire early.
	isNew := t.push(principal, t.ticks+1, id{shorten(full), o.Digest, o.Offset})
	if isNew && t.exceeds(limit) {
		// Evicting the oldest id of all would let one busy principal end the deduplication of the others (M3).
		t.removeOldest(t.largest.first())
	}
}

func (t *Table) exceeds(limit uint32) bool { return t.count > int(min(limit, Max)) }

// Tick advances the table's time and dates the new ids. It then removes expired ids, and those beyond the limit.
//
// elapsed was measured since the tick before that number. So a tick has no effect unless it has the next number: two
// leaders may have measured the same time.
func (t *Table) Tick(number uint32, elapsed time.Duration, limit uint32, age time.Duration) {
	if number != t.ticks+1 {
		return
	}
	t.advance(elapsed)
	for n := 0; n < maxRemovals && t.count > 0; n++ {
		if p := t.oldest.first(); t.since(p.oldestTick) >= age {
			t.removeOldest(p)
		} else if t.exceeds(limit) {
			t.removeOldest(t.largest.first())
		} else {
			break
		}
	}
	// Status reads the dates of the newest removed id and of the oldest remaining one, so both must stay.
	needed := t.removed
	if t.count > 0 {
		needed = min(needed, t.oldest.first().oldestTick)
	}
	t.dropDatesBefore(needed)
}

// push appends an id that the given tick dates. It returns false if the id is known.
func (t *Table) push(name uint64, tick uint32, x id) bool {
	if t.index.find(x.hash) != nil {
		return false
	}
	p := t.principals[name]
	if p == nil {
		p = &principal{name: name, oldestTick: tick}
		t.principals[name] = p
		heap.Push(&t.largest, p)
		heap.Push(&t.oldest, p)
	}
	t.index.add(t.blocks.push(&p.chain, tick, x))
	t.largest.fix(p)
	t.count++
	t.sum += x.checksum(name, tick)
	t.added = max(t.added, tick)
	return true
}

func (t *Table) removeOldest(p *principal) {
	r, tick := t.blocks.front(p.chain)
	t.count--
	t.sum -= t.blocks.at(r).checksum(p.name, tick)
	t.removed = max(t.removed, tick)
	// The index reads the id from its block, so it goes first.
	t.index.remove(r)
	t.blocks.pop(&p.chain)
	if p.count == 0 {
		delete(t.principals, p.name)
		t.largest.remove(p)
		t.oldest.remove(p)
		return
	}
	_, p.oldestTick = t.blocks.front(p.chain)
	t.largest.fix(p)
	t.oldest.fix(p)
}
