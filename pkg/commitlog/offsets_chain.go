package commitlog

import (
	"fmt"
	"math/bits"
	"slices"
)

// shortcuts are the pointers that a node adds to a Link, so that a search need not visit every batch of the
// topic. They differ from node to node, and only the speed of a search depends on them.
//
// The skip pointers form a skew-binary list. A batch's skip pointer leads either to the previous batch, or to the
// batch that two skips from the previous batch reach. So the pointers span 1, 1, 3, 1, 1, 3, 7, … batches, computing a
// new one takes two lookups, and a search takes O(log n) hops.
type shortcuts struct {
	skip  uint64 // position after an earlier batch of the topic; 0: none
	depth uint32 // batches of the topic before this one, as far as this node could count them

	previousSlot, skipSlot uint16 // hints: the slots, in their files, of the previous batch and the skip target
}

// isLongSkip reports whether the skip pointer of the batch at depth spans more than one batch. It does if depth,
// written greedily as a sum of numbers of the form 2^k-1, has no summand 1.
func isLongSkip(depth uint32) bool {
	rest := uint64(depth)
	for rest > 2 {
		rest -= 1<<(bits.Len64(rest+1)-1) - 1
	}
	return rest == 0
}

// shortcutsOf computes the shortcuts of b, the batch after the view's last one. It omits any shortcut that depends on
// an index record that is unreadable or below the log's start.
func (v *view) shortcutsOf(b *batch) shortcuts {
	var previous, middle batch
	if b.Link.Previous <= v.start || v.previous(b, noSlot, &previous) != nil {
		return shortcuts{}
	}
	s := shortcuts{depth: previous.depth + 1, previousSlot: uint16(previous.slot)}
	switch {
	case !isLongSkip(s.depth):
		s.skip = b.Link.Previous
		s.skipSlot = s.previousSlot
	case previous.skip > v.start && v.followSkip(&previous, &middle) == nil:
		s.skip = middle.skip
		s.skipSlot = middle.skipSlot
	}
	return s
}

// hop reads into dst the batch that ends at the given position, and verifies that it is an earlier batch of src's
// topic.
func (v *view) hop(src *batch, end uint64, slot int, dst *batch) error {
	// A pointer that does not lead backwards could make a search loop for ever (L15).
	if end <= src.FirstOffset {
		if err := v.locate(end-1, slot, dst); err != nil {
			return err
		}
		if dst.next() == end && dst.Link.Topic == src.Link.Topic && dst.topicNext() <= src.Link.Offset {
			return nil
		}
	}
	return v.markCorrupted(src.FirstOffset, src.slot,
		fmt.Sprintf("the batch at position %d points to %d, where no earlier batch of its topic ends", src.FirstOffset, end))
}

// followSkip reads into dst the batch that src's skip pointer leads to.
func (v *view) followSkip(src, dst *batch) error { return v.hop(src, src.skip, int(src.skipSlot), dst) }

// previous reads into dst the batch before src in its topic, and verifies that their topic offsets are consecutive.
func (v *view) previous(src *batch, slot int, dst *batch) error {
	if err := v.hop(src, src.Link.Previous, slot, dst); err != nil {
		return err
	}
	if dst.topicNext() != src.Link.Offset {
		// A reader that followed this link would silently skip records of the topic.
		return v.markCorrupted(src.FirstOffset, src.slot,
			fmt.Sprintf("the batch at position %d has offset %d of its topic, but the one before it ends at %d", src.FirstOffset, src.Link.Offset, dst.topicNext()))
	}
	return nil
}

// verifyLinks follows both pointers of b, unless they lead below the start.
func (v *view) verifyLinks(b *batch) error {
	var to batch
	if b.Link.Previous > v.start {
		if err := v.previous(b, int(b.previousSlot), &to); err != nil {
			return err
		}
	}
	if b.skip > v.start && b.skip != b.Link.Previous {
		return v.followSkip(b, &to)
	}
	return nil
}

// head reads the newest batch of c into b. The chain must have a batch above the log's start.
func (v *view) head(c Chain, b *batch) error {
	if c.End > v.next {
		return &OffsetGapError{Want: v.next, Got: c.End}
	}
	if err := v.locate(c.End-1, noSlot, b); err != nil {
		return err
	}
	if b.next() != c.End || b.Link.Topic != c.Topic || b.topicNext() != c.Next {
		return v.markCorrupted(b.FirstOffset, b.slot, fmt.Sprintf("no batch of topic %d ends at position %d and offset %d", c.Topic, c.End, c.Next))
	}
	return nil
}

// descend moves b back to the oldest batch of its topic that ends above the position floor and reaches the goal. On
// entry, b must meet both conditions.
func (v *view) descend(b *batch, floor uint64, g goal) error {
	var to batch
	tooFar := floor // a skip pointer at or below this position is known to overshoot
	for b.Link.Previous > floor && !g.isFirst(b) {
		if b.skip > tooFar && b.skip != b.Link.Previous {
			// If following the skip pointer fails, the search uses the previous batch. The view records the corruption.
			if err := v.followSkip(b, &to); err == nil && g.isReached(&to) {
				*b = to
				continue
			} else if err == nil {
				tooFar = b.skip
			}
		}
		if err := v.previous(b, int(b.previousSlot), &to); err != nil {
			return err
		}
		if !g.isReached(&to) {
			break
		}
		*b = to
	}
	return nil
}

// goal is the target of a search in a topic. A batch reaches the goal if it ends above both goal.offset and
// goal.position, or if the topic's byte count at its end exceeds goal.bytes. Every batch reaches the zero goal.
type goal struct {
	offset, position uint64
	bytes            uint64 // 0: bytes do not count
}

func (g goal) isReached(b *batch) bool {
	return b.topicNext() > g.offset && b.next() > g.position || g.bytes > 0 && b.Link.Bytes+uint64(b.Size()) > g.bytes
}

// isFirst reports whether the link of b shows that no earlier batch reaches g.
func (g goal) isFirst(b *batch) bool {
	return (b.Link.Offset <= g.offset || b.Link.Previous <= g.position) && (g.bytes == 0 || b.Link.Bytes <= g.bytes)
}

// topicOffsetFrom returns the topic's offset of the first record of b at or after position.
func (b *batch) topicOffsetFrom(position uint64) uint64 {
	return b.Link.Offset + max(position, b.FirstOffset) - b.FirstOffset
}

// seek is Log.SeekChain.
func (v *view) seek(c Chain, position uint64) (offset, bytes uint64, err error) {
	floor := max(position, c.Floor, v.lowest)
	if c.End <= floor {
		return c.Next, c.Bytes, nil
	}
	var b batch
	if err := v.head(c, &b); err != nil {
		return 0, 0, err
	}
	if err := v.descend(&b, floor, goal{}); err != nil {
		return 0, 0, err
	}
	return b.topicOffsetFrom(floor), b.Link.Bytes, nil
}

// One read of a topic ends when it has both readRecords records and spans readPositions of the
// log. That bounds the list of a busy topic's batches, and the disk reads for a rare topic.
const (
	readRecords   = 512
	readPositions = 32 << 10
)

// follow fills dst, which is empty, with batches of c: the batch that contains offset, and the following ones as long
// as the total size is at most maxBytes.
func (v *view) follow(c Chain, offset uint64, maxBytes int, dst []batch) ([]batch, error) {
	floor := max(c.Floor, v.lowest)
	if offset >= c.Next || c.End <= floor {
		lowest, _, err := v.seek(c, 0)
		if err != nil {
			return dst, err
		}
		return dst, &OutOfRangeError{Offset: offset, Lowest: lowest, Next: c.Next}
	}
	var head batch
	if err := v.head(c, &head); err != nil {
		return dst, err
	}
	first := head
	if err := v.descend(&first, floor, goal{offset: offset}); err != nil {
		return dst, err
	}
	if lowest := first.topicOffsetFrom(floor); offset < lowest {
		return dst, &OutOfRangeError{Offset: offset, Lowest: lowest, Next: c.Next}
	}
	dst = append(dst, first)
	if first.next() == c.End || int(first.Size()) >= maxBytes {
		return dst, nil
	}
	return v.extend(dst, &head, maxBytes), nil
}

// extend appends the batches that follow the single batch in dst, up to b at most. It overwrites b. Pointers lead only
// backwards, so extend searches for the last batch to return and walks back from there. After an error it appends
// nothing: a later read gets the error if it needs that record.
func (v *view) extend(dst []batch, b *batch, maxBytes int) []batch {
	first := dst[0]
	readLimit := goal{first.Link.Offset + readRecords, first.FirstOffset + readPositions, first.Link.Bytes + uint64(maxBytes)}
	if readLimit.isReached(b) {
		if v.descend(b, first.next(), readLimit) != nil {
			return dst
		}
	}
	dst = append(dst, *b)
	for b.Link.Previous > first.next() {
		if v.previous(&dst[len(dst)-1], int(b.previousSlot), b) != nil {
			return dst[:1]
		}
		dst = append(dst, *b)
	}
	if b.Link.Offset != first.topicNext() {
		// The walk has not arrived at the first batch, so the result would have a hole.
		return dst[:1]
	}
	slices.Reverse(dst[1:])
	for i := range dst {
		maxBytes -= int(dst[i].Size())
		if maxBytes < 0 {
			return dst[:i]
		}
	}
	return dst
}

// findChain is like offsetIndex.find, but takes a topic offset and returns only that topic's batches. It overwrites
// dst.
func (x *offsetIndex) findChain(c Chain, offset uint64, maxBytes int, dst []batch) ([]batch, error) {
	err := x.withView(func(v *view) (err error) {
		dst, err = v.follow(c, offset, maxBytes, dst[:0])
		return err
	})
	return dst, err
}

// seekChain is Log.SeekChain.
func (x *offsetIndex) seekChain(c Chain, position uint64) (offset, bytes uint64, err error) {
	err = x.withView(func(v *view) (err error) {
		offset, bytes, err = v.seek(c, position)
		return err
	})
	return offset, bytes, err
}

// reportCorruptedRecord marks the index record b as corrupt, since b's entry contradicts it, and returns the error
// for the reader. The caller holds no lock.
func (x *offsetIndex) reportCorruptedRecord(b *batch, reason string) error {
	return x.withView(func(v *view) error { return v.markCorrupted(b.FirstOffset, b.slot, reason) })
}
