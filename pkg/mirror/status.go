package mirror

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/base/observe/events"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// maxProblems bounds a list of problems. Each TopicStatus still reports its topic's problem.
const maxProblems = 20

// Status is how far the target is behind the source.
type Status struct {
	State         string   `json:"state"` // "starting", "following" or "promoted"
	Source        string   `json:"source"`
	Target        string   `json:"target"`
	Patterns      []string `json:"patterns"`
	SourceAnswers bool     `json:"source_answers"`
	SourceSealed  bool     `json:"source_sealed"`
	LagRecords    uint64   `json:"lag_records"`
	// NextOffsetsFrom is set by a forced promotion: each partition continues at this offset, or a higher one.
	NextOffsetsFrom uint64        `json:"next_offsets_from,omitempty"`
	LagSeconds      float64       `json:"lag_seconds"`
	Dropped         uint64        `json:"dropped_records"` // old records that only the source still has
	Stopped         int           `json:"stopped_topics"`
	Unchecked       []string      `json:"unchecked_topics"` // the names of the copies that the mirror cannot compare
	Problems        []string      `json:"problems"`
	Topics          []TopicStatus `json:"topics"`
	At              time.Time     `json:"at"` // the time of the comparison
	// MayRepeat lists the consumers that, after a promotion, may get an input again whose output the target has.
	MayRepeat []Consumer `json:"may_repeat"`
	// Incomplete names the copies that have yet to pass the source's compaction. Their keys may be missing, or of different ages.
	Incomplete []string `json:"incomplete_topics"`

	failure    string        // the error that has prevented a newer comparison
	extraPause time.Duration // as in comparison
}

// Consumer names a cursor or a queue. If all fields are "*", it stands for every consumer of the mirrored topics, also those
// that the target lacks.
type Consumer struct {
	Topic string `json:"topic"`
	Name  string `json:"name"`
	Kind  string `json:"kind"` // "cursor" or "queue"
}

var everyConsumer = Consumer{"*", "*", "*"}

func (c Consumer) String() string {
	if c == everyConsumer {
		return "every cursor and queue"
	}
	return fmt.Sprintf("%s %q of topic %q", c.Kind, c.Name, c.Topic)
}

// TopicStatus is one topic of a Status. An offset is nil if there is no such record.
type TopicStatus struct {
	Name       string  `json:"name"`
	State      State   `json:"state"`
	LastCopied *uint64 `json:"last_copied"`
	LastSeen   *uint64 `json:"last_seen"` // in the source
	LagRecords uint64  `json:"lag_records"`
	LagSeconds float64 `json:"lag_seconds"` // the age of the oldest record that the target lacks
	Dropped    uint64  `json:"dropped_records"`
	Problem    string  `json:"problem,omitempty"`
	// LacksErasures says that the mirror has yet to repeat an erasure of the source.
	LacksErasures bool `json:"lacks_erasures,omitempty"`
}

// IsComplete reports whether the target is known to have copied every record that the source has acknowledged, and the
// source will acknowledge no more.
func (s *Status) IsComplete() bool { return s.IsDrained() && len(s.Unchecked)+len(s.Incomplete) == 0 }

// IsDrained reports whether the source is sealed, and no copy is stopped or behind.
func (s *Status) IsDrained() bool { return s.SourceSealed && s.LagRecords == 0 && s.Stopped == 0 }

// Cells returns the topic as a row for people: name, state, last copied, last seen, lag in records and in time.
func (t *TopicStatus) Cells() []string {
	text := func(offset *uint64) string {
		if offset == nil {
			return "-"
		}
		return fmt.Sprint(*offset)
	}
	return []string{t.Name, string(t.State), text(t.LastCopied), text(t.LastSeen), fmt.Sprint(t.LagRecords), fmt.Sprintf("%.1fs", t.LagSeconds)}
}

// isSealed reports whether the source refuses records for all topics of the link.
func (c *comparison) isSealed() bool {
	back := linkTo(c.source, c.target.GetClusterId())
	isOpen := func(pattern string) bool { return !slices.Contains(back.GetPatterns(), pattern) }
	return stateOf(back) == entry.Seal && !slices.ContainsFunc(c.link.GetPatterns(), isOpen)
}

// mayRepeat needs only the target, unless a topic has stopped since a mirror last ran.
func (c *comparison) mayRepeat() []Consumer {
	if !linkTo(c.target, c.link.GetPeer()).GetExact() || slices.ContainsFunc(c.pairs, func(p *pair) bool { return p.problem != "" }) {
		return []Consumer{everyConsumer}
	}
	list := []Consumer{}
	for _, name := range slices.SortedFunc(maps.Keys(c.queues), record.Consumer.Compare) {
		if c.queues[name].MayRepeat {
			list = append(list, Consumer{name.Topic, name.Name, name.Kind()})
		}
	}
	return list
}

func (c *comparison) status() Status {
	s := Status{
		State: "following", Source: c.link.GetPeer(), Target: c.target.GetClusterId(), Patterns: c.link.GetPatterns(),
		SourceAnswers: c.source != nil, SourceSealed: c.isSealed(), MayRepeat: c.mayRepeat(), Incomplete: []string{},
		Unchecked: []string{}, Problems: []string{}, Topics: make([]TopicStatus, 0, len(c.pairs)), At: time.Now(), extraPause: c.extraPause,
	}
	if stateOf(c.link) == entry.Promote {
		s.State = string(Promoted)
	}
	for _, p := range c.reported() {
		seen := p.source.GetNext()
		if c.source == nil {
			seen = p.target.GetOrigin().GetSeen()
		}
		seen = max(seen, p.next)
		t := TopicStatus{Name: p.name, State: p.state, LastCopied: lastOffset(p.next), LastSeen: lastOffset(seen), LagRecords: p.lagTo(seen), Problem: p.problem}
		if p.state == Deleted { // no lag, since these records will never come
			t.LastSeen = lastOffset(max(p.target.GetOrigin().GetSeen(), p.next))
		}
		if t.LagRecords > 0 {
			t.LagSeconds = time.Duration(p.source.GetLagNanos()).Seconds()
		}
		if p.problem != "" {
			s.Stopped++
			s.Problems = append(s.Problems, p.problem)
		}
		if p.isIncomplete() {
			s.Incomplete = append(s.Incomplete, p.name)
		}
		if p.isUnchecked() {
			s.Unchecked = append(s.Unchecked, p.name)
		}
		if why := p.skippingConsumer(); why != "" {
			s.Problems = append(s.Problems, why)
		}
		t.LacksErasures = c.lacksErasures(p)
		t.Dropped = p.dropped()
		s.Dropped += t.Dropped
		s.LagRecords += t.LagRecords
		s.LagSeconds = max(s.LagSeconds, t.LagSeconds)
		s.Topics = append(s.Topics, t)
	}
	s.Problems = truncateProblems(s.Problems)
	if c.erasureRefusal != "" {
		s.Problems = append(s.Problems, "the target cannot follow an erasure yet: "+c.erasureRefusal)
	}
	return s
}

func lastOffset(next uint64) *uint64 {
	if next == 0 {
		return nil
	}
	return new(next - 1)
}

func truncateProblems(problems []string) []string {
	if len(problems) <= maxProblems {
		return problems
	}
	return append(problems[:maxProblems], fmt.Sprintf("and %d more topics", len(problems)-maxProblems))
}

// Last returns the status from Follow's last survey. If the next survey is overdue or has failed, Last adds the age of
// that status to the lag.
func (m *Mirror) Last() Status {
	s := *m.last.Load()
	if since := time.Since(s.At); s.failure != "" || since > 2*(m.period+s.extraPause) {
		// A mirror that hangs would otherwise keep reporting its last, low lag.
		s.LagSeconds += since.Seconds()
	}
	if s.failure != "" {
		s.Problems = slices.Concat(s.Problems, []string{s.failure})
	}
	return m.withLagProblem(s)
}

// withLagProblem adds a problem if the lag is too large.
func (m *Mirror) withLagProblem(s Status) Status {
	if s.State != string(Promoted) && s.LagSeconds > m.cfg.MaxLag.Seconds() {
		s.Problems = slices.Concat(s.Problems, []string{fmt.Sprintf("the target is %.0fs behind, and max_lag is %s", s.LagSeconds, m.cfg.MaxLag)})
	}
	return s
}

// publish stores s as the last status, and reports the topics that have stopped since the previous status.
func (m *Mirror) publish(s Status) {
	s.At = time.Now()
	s.failure = ""
	was := m.last.Swap(&s)
	if was.State != s.State {
		m.log.Info("the mirror is following the source", "source", s.Source, "target", s.Target, "patterns", s.Patterns, "lag_records", s.LagRecords)
	}
	if s.Stopped == 0 {
		return
	}
	states := make(map[string]State, len(was.Topics))
	for _, t := range was.Topics {
		states[t.Name] = t.State
	}
	for _, t := range s.Topics {
		if t.Problem != "" && states[t.Name] != t.State {
			m.log.Error("the mirror has stopped a topic", "why", t.Problem)
			m.events.Addf("topic", events.Warning, "", "%s", t.Problem)
		}
	}
}

// fail notes the error that has ended a session.
func (m *Mirror) fail(err error) {
	m.failures.Add(1)
	s := *m.last.Load()
	if s.failure != err.Error() {
		m.log.Warn("the mirror retries after an error", "err", err)
		m.events.Addf("mirror", events.Warning, "", "%v", err)
	}
	s.failure = err.Error()
	m.last.Store(&s)
}
