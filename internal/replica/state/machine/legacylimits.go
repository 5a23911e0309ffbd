package machine

// Format 2 limits the bytes of the state, where format 3 limits the numbers of rows.

// maxShare is how much of MaxTopicBytes one creator may take.
const maxShare = MaxTopicBytes / 10

// resizeWindow returns the verdict of format 2 on changing c to next, and charges the added bytes. If a creator raises
// MaxOpen, the whole queue counts against that creator's share from then on.
func (s *topics) resizeWindow(c, next *Consumer, creator uint64) Verdict {
	switch {
	case next.MaxOpen < c.MaxOpen:
		// A receipt beyond the smaller window would count as never delivered.
		return Shrinks
	case next.MaxOpen > c.MaxOpen:
		next.Creator = creator
		s.charge(c.Creator, c.usage().negated())
		if v := s.checkBytes(next.usage().bytes, next.Creator); v != Accepted {
			s.charge(c.Creator, c.usage())
			return v
		}
		s.charge(next.Creator, next.usage())
	}
	return Accepted
}

// checkBytes is checkSpace in format 2.
func (s *topics) checkBytes(size int, creator uint64) Verdict {
	switch {
	case s.total.bytes+size > MaxTopicBytes:
		return StateFull
	case creator != 0 && s.shares[creator].bytes+size > maxShare:
		return ShareFull
	}
	return Accepted
}
