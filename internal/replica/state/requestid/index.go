package requestid

import "hash/maphash"

// index is a hash table with linear probing. It takes 5 to 7 bytes for an id, a fraction of what a map would take, because
// it leaves the hashes in the blocks. Each shard is resized by itself, so growth causes no long pause.
type index struct {
	seed   maphash.Seed // random, so that no client can choose ids that collide
	blocks *blocks
	shards [1024]shard
}

type shard struct {
	slots []slot // at most four fifths are used
	used  int
}

// slot is 0 if it is free. Otherwise it has a ref, and above it a tag that saves most probes the read of a block.
type slot uint32

func (s slot) ref() ref  { return ref(s % (1 << refBits)) }
func (s slot) tag() slot { return s - slot(s.ref()) }

func (s *shard) after(i int) int {
	i++
	if i < len(s.slots) {
		return i
	}
	return 0
}

// distance returns the number of probes from one slot to another.
func (s *shard) distance(from, to int) int { return (to - from + len(s.slots)) % len(s.slots) }

// locate returns the shard of h, the slot at which its probes begin, and its tag.
func (x *index) locate(h hash) (s *shard, home int, tag slot) {
	const tags = 1<<(32-refBits) - 1
	v := maphash.Comparable(x.seed, h)
	s = &x.shards[v%uint64(len(x.shards))]
	return s, int((v >> 32) * uint64(len(s.slots)) >> 32), slot(1+v%tags) << refBits
}

func (x *index) find(h hash) *id {
	for s, i, tag := x.locate(h); s.used > 0 && s.slots[i] != 0; i = s.after(i) {
		if at := s.slots[i]; at.tag() == tag && x.blocks.at(at.ref()).hash == h {
			return x.blocks.at(at.ref())
		}
	}
	return nil
}

func (x *index) add(r ref) {
	h := x.blocks.at(r).hash
	s, _, _ := x.locate(h)
	s.used++
	// Probes end only at a free slot, so a shard must never fill up.
	if 5*s.used > 4*len(s.slots) {
		x.resize(s)
	}
	x.put(h, r)
}

func (x *index) put(h hash, r ref) {
	s, i, tag := x.locate(h)
	for s.slots[i] != 0 {
		i = s.after(i)
	}
	s.slots[i] = tag | slot(r)
}

func (x *index) resize(s *shard) {
	old := s.slots
	s.slots = make([]slot, 4+s.used*7/4)
	for _, at := range old {
		if at != 0 {
			x.put(x.blocks.at(at.ref()).hash, at.ref())
		}
	}
}

// remove frees the slot of r, and moves later slots back so that no probe ends early.
func (x *index) remove(r ref) {
	s, gap, tag := x.locate(x.blocks.at(r).hash)
	for ; s.slots[gap] != tag|slot(r); gap = s.after(gap) {
		if s.slots[gap] == 0 {
			panic("a request id has changed in memory")
		}
	}
	for i := s.after(gap); s.slots[i] != 0; i = s.after(i) {
		// An id must not move before its home slot, where no probe would find it.
		if _, home, _ := x.locate(x.blocks.at(s.slots[i].ref()).hash); s.distance(home, i) >= s.distance(gap, i) {
			s.slots[gap] = s.slots[i]
			gap = i
		}
	}
	s.slots[gap] = 0
	s.used--
	if 4*s.used+8 < len(s.slots) {
		x.resize(s)
	}
}
