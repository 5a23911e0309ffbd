package offline

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// Loss is a range of records that no file of the node has.
type Loss struct {
	Topic string        `json:"topic"`
	First record.Offset `json:"first_offset"`
	Next  record.Offset `json:"next_offset"`
	// IsOldest is set if the range precedes the topic's readable records. Retention may have deleted some or all of it.
	IsOldest bool `json:"oldest"`
	// HasKeys is set for a topic with keys. Compaction may have removed some of the range.
	HasKeys bool `json:"keys,omitempty"`

	after    pack.Batch      // the topic's batch before the range, without its records
	before   record.Position // the range lies below it
	isSparse bool            // a rebuild stores a hole, since the range may have far more offsets than it had records
}

func (l Loss) String() string {
	text := fmt.Sprintf("the records [%d, %d) of topic %q", l.First, l.Next, l.Topic)
	if l.IsOldest || l.HasKeys {
		text += ", as far as they were retained"
	}
	if l.HasKeys {
		text += " (without them, a key may have an older value, or come back after its deletion)"
	}
	return text
}

// mayLieIn reports whether a run has any of the positions that the lost records may have had.
func (l Loss) mayLieIn(run *storedRun) bool {
	return l.after.PositionAfter() < run.To && l.before > run.From
}

// lossSearch finds the gaps in the offsets of each topic.
type lossSearch struct {
	*records
	rules manifest.Rules
	last  map[uint64]pack.Batch // by topic
	gaps  []Loss
}

// losses decodes all runs, and returns the retained records that they lack, by topic and offset. It adds the files that are to
// blame to the findings.
func (r *records) losses() ([]Loss, error) {
	if r.logFrom == 0 {
		return nil, nil
	}
	s := lossSearch{records: r, rules: r.rules(nil), last: map[uint64]pack.Batch{}}
	if t, _ := r.m.Topic(record.DefaultTopic); t.Floor < r.m.Summary().Split { // its offsets are positions there
		s.last[t.ID] = pack.Batch{Batch: record.Batch{First: record.Offset(t.Floor), Position: t.Floor}}
	}
	for _, run := range r.runs {
		if err := s.observeRun(run); err != nil {
			r.reportFaults(run, run.From < r.o.logStart())
			return nil, err
		}
	}
	switch end, err := r.stateAtLog(); {
	case err == nil:
		for t := range end.Topics() {
			_ = s.observe(&pack.Batch{Topic: t.ID, Batch: record.Batch{First: t.Next, Position: t.PositionAfter}})
		}
	case !errors.As(err, new(corruptionError)): // the findings have that
		return nil, err
	}
	lost := s.retainedGaps()
	slices.SortStableFunc(lost, func(a, b Loss) int { return cmp.Compare(a.Topic, b.Topic) })
	for _, run := range r.runs {
		if err := r.o.checkKeyFile(&run.Run); err != nil {
			return nil, err
		}
		r.reportFaults(run, slices.ContainsFunc(lost, func(l Loss) bool { return l.mayLieIn(run) }))
	}
	return lost, nil
}

// stateAtLog returns the state at the position where the runs end.
func (r *records) stateAtLog() (*machine.Machine, error) {
	if r.salvaged != nil {
		return r.m, nil
	}
	replayer, err := r.o.replayerBefore(uint64(r.logFrom), true)
	if err == nil && (replayer.m == nil || replayer.m.Next < r.logFrom) {
		err = r.o.replayCommitted(replayer, r.through, func(*Entry) error {
			if replayer.m.Next >= r.logFrom {
				return errStopWalk
			}
			return nil
		})
	}
	return replayer.m, err
}

// observeRun reads only the index of an intact run with evicted packs, since the bucket may hold far more than a disk.
func (s *lossSearch) observeRun(run *storedRun) error {
	if err := s.examine(run); err != nil {
		return err
	}
	if run.evicted == 0 || run.isCorrupt() {
		return s.walkRun(run, 0, allTopics, s.observe)
	}
	for k, err := range s.o.Packs.AllChunks(&run.Run) {
		if err != nil {
			return err
		}
		b := pack.Batch{Topic: k.Topic, Batch: record.Batch{First: k.First, Position: k.Position, Count: 1, Timestamp: k.Newest}}
		_ = s.observe(&b)
		b.First = k.Next - 1
		b.Position = k.End - 1
		b.BytesBefore = k.BytesBefore + uint64(k.Raw-k.Headers)
		s.last[k.Topic] = b
	}
	return s.progress(run.Index.Planned, s.through)
}

func (s *lossSearch) observe(b *pack.Batch) error {
	if b.Position < s.o.logStart() && len(b.Records) > 0 {
		s.packedOnly += uint64(b.Count)
	}
	last := s.last[b.Topic]
	if b.PositionAfter() <= last.PositionAfter() {
		return nil
	}
	if last.Next() < b.First {
		s.passJumps(b, &last)
	}
	s.follow(b)
	return nil
}

// passJumps passes the offsets between two batches that a restore or a failover has left out. They never had records here.
func (s *lossSearch) passJumps(b, last *pack.Batch) {
	t, _ := s.m.TopicByID(b.Topic)
	for i, g := range t.Gaps() {
		if at := t.Past.Breaks[i]; last.Next() <= g.From && g.From < b.First {
			s.follow(&pack.Batch{Topic: t.ID, Batch: record.Batch{First: g.From, Position: at.PositionAfter}})
			s.last[t.ID] = pack.Batch{Topic: t.ID, BytesBefore: at.Bytes, Batch: record.Batch{First: g.To, Position: at.Position, Timestamp: last.Timestamp}}
		}
	}
}

// follow notes what is missing between b and its topic's last batch.
func (s *lossSearch) follow(b *pack.Batch) {
	last, isKnown := s.last[b.Topic]
	last.Topic = b.Topic
	if last.Next() < b.First {
		if t, ok := s.m.TopicByID(b.Topic); ok {
			isOldest := !isKnown || last.Position < t.Floor && last.PositionAfter() <= t.Floor
			if isOldest && t.HasPins() && t.Pins.To < b.First { // the state has the offset at the floor, which must stay readable
				s.addGap(Loss{Topic: t.Name, First: last.Next(), Next: t.Pins.To, IsOldest: true, HasKeys: t.HasKeys(), after: last, before: t.Floor})
				last.First = t.Pins.To
				last.Position = t.Floor
				last.Count = 0
				isOldest = false
			}
			s.addGap(Loss{Topic: t.Name, First: last.Next(), Next: b.First, IsOldest: isOldest, HasKeys: t.HasKeys(), after: last, before: b.Position})
		}
	}
	last = *b
	last.Records = nil
	last.BytesBefore = b.BytesBefore + uint64(len(b.Records))
	s.last[b.Topic] = last
}

// addGap drops the gaps of compaction at once, since there can be one for each record.
func (s *lossSearch) addGap(l Loss) {
	l = s.uncompacted(l)
	if l.First < l.Next {
		s.gaps = append(s.gaps, l)
	}
}

// retainedGaps drops the gaps that retention explains.
func (s *lossSearch) retainedGaps() (lost []Loss) {
	unreadable := map[uint64][]pack.Span{}
	for _, run := range s.runs {
		for _, k := range run.unreadable {
			if !run.isLogCorrupt {
				k.End = min(k.End, s.o.logStart())
			}
			unreadable[k.Topic] = append(unreadable[k.Topic], k)
		}
	}
	for _, l := range s.gaps {
		if l.IsOldest {
			// A gap before the first record is normally retention's. It is a loss only from an unreadable chunk or a pinned job on.
			rule := s.rules(l.after.Topic)
			first := l.Next
			for _, k := range slices.Concat(unreadable[l.after.Topic], unreadable[0]) {
				if max(k.Position, rule.Floor) < min(k.End, l.before) {
					first = min(first, k.First)
				}
			}
			l.First = firstPinned(&rule, manifest.Range{From: l.First, To: max(l.First, first)})
		}
		if l.First < l.Next {
			lost = append(lost, l)
		}
	}
	return lost
}

// firstPinned returns the first pinned offset of a range, or its end.
func firstPinned(rule *manifest.Rule, within manifest.Range) record.Offset {
	if rule.Pinned != nil && within.From < within.To {
		for pinned := range rule.Pinned(within) {
			return pinned.From
		}
	}
	return within.To
}

// describeLosses names the first loss, and counts the others.
func describeLosses(lost []Loss) string {
	text := "missing or corrupt packs had " + lost[0].String()
	if len(lost) > 1 {
		text += fmt.Sprintf(", and %d more ranges", len(lost)-1)
	}
	return text
}
