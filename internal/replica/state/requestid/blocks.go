package requestid

import "iter"

const (
	blockIDs = 256
	refBits  = 28
	// Only the first and the last block of a principal may be partly filled. This line compiles if a ref can address them all.
	_ = uint(1<<refBits - Max - 2*(maxPrincipals+1)*blockIDs)
)

// ref is the address of an id: its block's number times blockIDs, plus its index in the block.
type ref uint32

// block holds consecutive ids of one principal. The elements of its slices never change, so snapshots share them.
type block struct {
	ids   []id
	spans []span // the first one contains ids[begin]
	begin uint32 // earlier ids are removed
	next  uint32 // the principal's next block, if it has one
}

// span says which tick dates a block's ids, from begin up to the next span.
type span struct{ begin, tick uint32 }

// dropFirst removes the oldest id, and reports whether that was the last one.
func (b *block) dropFirst() (isEmpty bool) {
	b.begin++
	if len(b.spans) > 1 && b.spans[1].begin == b.begin {
		b.spans = b.spans[1:]
	}
	return int(b.begin) == len(b.ids)
}

// chain is a queue of ids, in linked blocks.
type chain struct{ head, tail, count uint32 }

// blocks stores all chains.
type blocks struct {
	all  []block // by number
	free []uint32
}

func (s *blocks) at(r ref) *id { return &s.all[r/blockIDs].ids[r%blockIDs] }

// front returns the oldest id of a chain that has one.
func (s *blocks) front(c chain) (_ ref, tick uint32) {
	b := &s.all[c.head]
	return ref(c.head*blockIDs + b.begin), b.spans[0].tick
}

// push appends an id. A block that has lost ids takes no more, or a principal with few ids would keep many removed ones.
func (s *blocks) push(c *chain, tick uint32, x id) ref {
	if c.count == 0 {
		c.head = s.allocate()
		c.tail = c.head
	} else if b := &s.all[c.tail]; len(b.ids) == blockIDs || b.begin > 0 {
		next := s.allocate()
		// allocate may have moved s.all, so b must not be used any more.
		s.all[c.tail].next = next
		c.tail = next
	}
	b := &s.all[c.tail]
	i := uint32(len(b.ids))
	if i == 0 || b.spans[len(b.spans)-1].tick != tick {
		b.spans = append(b.spans, span{i, tick})
	}
	b.ids = append(b.ids, x)
	c.count++
	return ref(c.tail*blockIDs + i)
}

func (s *blocks) allocate() (number uint32) {
	if last := len(s.free) - 1; last >= 0 {
		number = s.free[last]
		s.free = s.free[:last]
		return number
	}
	s.all = append(s.all, block{})
	return uint32(len(s.all) - 1)
}

// pop removes the oldest id of a chain that has one.
func (s *blocks) pop(c *chain) {
	c.count--
	if b := &s.all[c.head]; b.dropFirst() {
		s.free = append(s.free, c.head)
		c.head = b.next
		// The slices are dropped and not reused, since snapshots share them.
		*b = block{}
	}
}

// idsOf yields the ids of a chain with their ticks, oldest first.
func (s *blocks) idsOf(c chain) iter.Seq2[*id, uint32] {
	return func(yield func(*id, uint32) bool) {
		b := s.all[c.head]
		for n := c.count; n > 0 && yield(&b.ids[b.begin], b.spans[0].tick); n-- {
			if b.dropFirst() {
				b = s.all[b.next]
			}
		}
	}
}
