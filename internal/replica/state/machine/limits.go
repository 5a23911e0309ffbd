package machine

import (
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
)

// MaxTopicBytes is how much of a checkpoint the links may take. In format 2, topics, cursors and queues count too. It
// decides verdicts, so it is part of the format: nodes that differ in it diverge.
const MaxTopicBytes = 1_800_000

// usage is what rows count against the limits. Format 2 limits their bytes, and format 3 their numbers.
type usage struct{ topics, cursors, queues, bytes int }

func (u usage) plus(v usage) usage {
	return usage{u.topics + v.topics, u.cursors + v.cursors, u.queues + v.queues, u.bytes + v.bytes}
}

func (u usage) negated() usage { return usage{-u.topics, -u.cursors, -u.queues, -u.bytes} }

func (u usage) counts() entry.Counts {
	return entry.Counts{Topics: uint32(u.topics), Cursors: uint32(u.cursors), Queues: uint32(u.queues)}
}

func topicUsage(name string) usage { return usage{topics: 1, bytes: stateSize(name)} }

// usage reserves the consumer's maximum size, so that no mark is ever refused for lack of space.
func (c *Consumer) usage() usage {
	size := c.MaxSize() + 4*8
	if c.Queue {
		return usage{queues: 1, bytes: size}
	}
	return usage{cursors: 1, bytes: size}
}

// setLimits raises the format, and puts limits in force. Limits of an older format were in flight during the switch,
// and are ignored.
func (m *Machine) setLimits(format int, limits entry.Limits, result *Result) {
	if m.topics == nil {
		m.enableTopics()
	}
	s := m.topics
	if s.Format < entry.FormatTables && format >= entry.FormatTables {
		// Later entries of this type only change limits. Adopting the queues again would drop their jobs.
		m.adoptRequestIDs(limits.RequestIDs)
		s.adoptQueues(result)
	}
	if s.Format < entry.FormatExtended && format >= entry.FormatExtended {
		s.adoptSettled(result)
		m.adoptPins()
	}
	if s.Format < entry.Format5 && format >= entry.Format5 {
		m.adoptNulls(format)
		s.adoptAllCompression()
	}
	if s.Format < entry.Format5 && format >= entry.Format6 {
		s.keepCronTicks(result)
	}
	if previous := s.Format; format > previous {
		s.Format = format
		s.Changes++
		if previous < entry.Format6 && format >= entry.Format6 {
			s.switchQueues(result)
		}
		s.touchAllQueues()
	}
	if format == s.Format {
		s.Limits = limits
	}
}

// charge adds u to the total and to the creator's share.
func (s *topics) charge(creator uint64, u usage) {
	s.total = s.total.plus(u)
	s.StateBytes = s.total.bytes
	s.Counts = s.total.counts()
	s.shares[creator] = s.shares[creator].plus(u)
	if s.shares[creator] == (usage{}) {
		delete(s.shares, creator)
	}
}

// admit returns Accepted if a creator may add u at the given time. Otherwise the verdict names the exceeded limit.
func (m *Machine) admit(u usage, creator uint64, now int64) Verdict {
	s := m.topics
	// Limits and time come from the log. With a node's own configuration or clock, verdicts would differ between nodes
	// (I30).
	switch v := s.checkQuotas(u, creator); {
	case v != Accepted || creator == 0:
		return v
	case s.createdInMinute(now)+uint64(u.topics) > uint64(s.Limits.PerMinute):
		return TooFast
	}
	return Accepted
}

// checkQuotas is admit without the limit of creations in a minute.
func (s *topics) checkQuotas(u usage, creator uint64) Verdict {
	if exceeds(s.total.topics, u.topics, s.Limits.Max) {
		return TooMany
	}
	return s.checkSpace(u, creator)
}

// checkSpace is admit without the cluster's limits on topics.
func (s *topics) checkSpace(u usage, creator uint64) Verdict {
	own := s.shares[creator]
	l := &s.Limits
	switch {
	case s.Format < entry.FormatTables:
		return s.checkBytes(u.bytes, creator)
	case exceeds(s.total.cursors, u.cursors, l.Cursors):
		return TooManyCursors
	case exceeds(s.total.queues, u.queues, l.Queues):
		return TooManyQueues
	case creator == 0:
	case exceeds(own.topics, u.topics, l.Share.Topics):
		return TopicShareFull
	case exceeds(own.cursors, u.cursors, l.Share.Cursors):
		return CursorShareFull
	case exceeds(own.queues, u.queues, l.Share.Queues):
		return QueueShareFull
	}
	return Accepted
}

// exceeds reports whether a limit forbids adding rows. A limit that was lowered does not affect other kinds of rows.
func exceeds(have, added int, limit uint32) bool {
	return added > 0 && uint64(have+added) > uint64(limit)
}

// canGrowLinks reports whether the links may take that many more bytes.
func (s *topics) canGrowLinks(size int) bool {
	if s.Format < entry.FormatTables {
		return s.checkBytes(size, 0) == Accepted
	}
	for i := range s.links {
		size += s.links[i].size()
	}
	return size <= MaxTopicBytes
}

// createdInMinute returns how many topics clients have created in the minute that contains the given timestamp. The
// minute before s.minute counts as s.minute, since timestamps are not quite in order.
func (s *topics) createdInMinute(now int64) uint64 {
	if minute := now / int64(time.Minute); minute == s.minute || minute == s.minute-1 {
		return s.created
	}
	return 0
}

// Creators yields what each creator has, in no fixed order. Administrators are the creator 0.
func (m *Machine) Creators(yield func(creator uint64, has entry.Counts) bool) {
	if m.topics == nil {
		return
	}
	for creator, u := range m.topics.shares {
		if !yield(creator, u.counts()) {
			return
		}
	}
}

// FullestShare returns the highest fraction of its share that any creator uses. Administrators do not count.
func (m *Machine) FullestShare() (fullest float64) {
	if m.topics == nil {
		return 0
	}
	fraction := func(n int, limit uint32) float64 { return float64(n) / float64(max(limit, 1)) }
	share := m.topics.Limits.Share
	for creator, u := range m.topics.shares {
		switch {
		case creator == 0:
		case m.Format() < entry.FormatTables:
			fullest = max(fullest, fraction(u.bytes, maxShare))
		default:
			fullest = max(fullest, fraction(u.topics, share.Topics), fraction(u.cursors, share.Cursors), fraction(u.queues, share.Queues))
		}
	}
	return fullest
}
