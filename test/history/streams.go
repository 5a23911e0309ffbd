package history

// checkStreams checks that every ConsumeStream delivered consecutive offsets, starting at the requested one.
func (c *checker) checkStreams() {
	type state struct {
		open     int32
		expected uint64
		opened   bool
	}
	var all []state // by stream
	for i := range c.h.Events {
		e := &c.h.Events[i]
		if e.Op != Open && e.Op != Deliver {
			continue
		}
		for int(e.Stream) >= len(all) {
			all = append(all, state{})
		}
		s := &all[e.Stream]
		if e.Op == Open {
			*s = state{open: int32(i), expected: e.Asked, opened: true}
			continue
		}
		if !s.opened {
			c.addViolation(Stream, []int{i}, "the stream delivered a record before it was opened")
			*s = state{open: int32(i), expected: e.Offset, opened: true}
		}
		if e.Offset != s.expected {
			what := "skipped records"
			if e.Offset < s.expected {
				what = "went back"
			}
			c.addViolation(Stream, []int{int(s.open), i}, "the stream %s: expected offset %d", what, s.expected)
		}
		s.expected = e.Offset + 1
	}
}

// checkProducers checks that the log has a prefix of each ProduceStream's records, in the stream's order.
func (c *checker) checkProducers() {
	type state struct {
		last      int32 // event index of the stream's latest record that is in the log
		at        uint64
		hasLast   bool
		absent    int32 // 1 + the event index of the stream's first record that is not in the log; 0: none
		ambiguous bool  // content is shared with other sends, so unacknowledged records are not checked
	}
	var all []state // by stream
	for i := range c.h.Events {
		e := &c.h.Events[i]
		if e.Op != Produce || e.Stream == 0 {
			continue
		}
		for int(e.Stream) >= len(all) {
			all = append(all, state{})
		}
		s := &all[e.Stream]
		at, inLog := e.Offset, e.Outcome == OK
		if !inLog {
			if c.ambiguous[int32(i)] {
				s.ambiguous = true
				continue
			}
			at, inLog = c.matchedOffsets[int32(i)]
		}
		if !inLog {
			if s.absent == 0 {
				s.absent = int32(i) + 1
			}
			continue
		}
		if s.absent != 0 && !s.ambiguous {
			c.addViolation(Producer, []int{int(s.absent) - 1, i}, "a record of a stream is missing from the log, but a later record is at %d", at)
			s.absent = 0
		}
		if s.hasLast && at <= s.at {
			c.addViolation(Producer, []int{int(s.last), i}, "a record of a stream is at %d, but its predecessor is at %d", at, s.at)
		}
		s.last = int32(i)
		s.at = at
		s.hasLast = true
	}
}
