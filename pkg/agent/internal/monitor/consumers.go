package monitor

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/observe/adminpage"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/dispatch"
	"github.com/logd-io/logd/pkg/replica/jobs"
	"github.com/logd-io/logd/pkg/replica/machine"
)

const (
	// At most maxNamed consumers are named in metrics, with series of their own. They are chosen in this order: up to
	// maxOldest with the oldest unfinished records, up to maxFailing with the newest dead letters, up to maxLosing
	// that have lost jobs most recently, and then the first by name.
	maxNamed   = 50
	maxOldest  = adminpage.ConsumersShown
	maxFailing = 20
	maxLosing  = 10
	// minNamedAge is how old a consumer's lag must be before the consumer is chosen for its lag. This threshold keeps
	// the set of series stable in a healthy cluster.
	minNamedAge = time.Minute
	// A survey is reused for surveyReuseFactor times as long as it took, and at most for maxSurveyAge.
	surveyReuseFactor = 50
	maxSurveyAge      = time.Minute
)

// ConsumerCatalog is what a survey and a LossWatch need of a *catalog.Catalog. Lowest and Lag read the index.
type ConsumerCatalog interface {
	Consumers() []*machine.Consumer
	ConsumersFrom(record.Consumer) iter.Seq[*machine.Consumer]
	GroupsFrom(name string) iter.Seq[catalog.KafkaGroup]
	Find(topic string) (catalog.Topic, error)
	ShownName(row string) string
	Lowest(catalog.Topic) (record.Offset, error)
	EstimateLowest(catalog.Topic) (record.Offset, error)
	Lag(*machine.Consumer, time.Time) (catalog.Lag, error)
}

// consumerStats holds the measurements of one consumer, or the totals of all consumers.
type consumerStats struct {
	catalog.Lag // in the totals: the sum of the records, and the highest age
	dispatch.Activity
	dead, skipped uint64
	jobs          jobs.Counts
}

// surveyedConsumer is a consumer with its stats. Its age is measured only if metrics or the page may show it.
type surveyedConsumer struct {
	*machine.Consumer
	consumerStats
	first    record.Offset // the offset of its first readable, unfinished record
	lastDead time.Time     // when a survey last found more dead letters; zero: never
	lastLoss time.Time     // see LossWatch.LastLoss
	hasAge   bool
}

// survey describes all cursors and queues of one moment. It is immutable once published.
type survey struct {
	cursors, queues int
	total           consumerStats
	maxLag          uint64 // the highest lag in records
	lost            uint64 // the skipped records of the queues
	oldest, named   []*surveyedConsumer
	groups          groupSurvey
}

// Surveyor measures the consumers for scrapes and for the page, and does nothing in between. It reads the index
// a few times for each topic with unfinished records, however many cursors the topic has, and for each queue with rows.
type Surveyor struct {
	View     func() replica.View
	Catalog  ConsumerCatalog
	Activity func(*machine.Consumer) dispatch.Activity
	Counts   func(c *machine.Consumer, lag uint64) jobs.Counts
	LastLoss func(record.Consumer) time.Time
	Clock    func() time.Time // the clock that timestamps records

	mu      sync.Mutex // guards all below
	last    *survey
	expires time.Time
	queues  map[record.Consumer]*surveyedConsumer // the queues in the last survey that have dead letters
}

// survey returns a recent survey, and makes a new one if the last has expired.
func (s *Surveyor) survey() *survey {
	s.mu.Lock()
	defer s.mu.Unlock()
	if began := time.Now(); !began.Before(s.expires) {
		s.last = s.measure(s.Clock())
		s.expires = restUntil(began)
	}
	return s.last
}

// restUntil returns when a measurement that has just ended may be repeated.
func restUntil(began time.Time) time.Time {
	return time.Now().Add(min(surveyReuseFactor*time.Since(began), maxSurveyAge))
}

func (s *Surveyor) measure(now time.Time) *survey {
	v := new(survey)
	var all []*surveyedConsumer
	byTopic := map[string][]*surveyedConsumer{}
	for _, state := range s.Catalog.Consumers() {
		c := &surveyedConsumer{Consumer: state, consumerStats: consumerStats{dead: state.Dead, skipped: state.Skipped}}
		if c.Queue {
			v.queues++
			c.Activity = s.Activity(state)
			c.lastLoss = s.LastLoss(state.Consumer)
		} else {
			v.cursors++
			if adminpage.IsRedrive(c.Topic, c.Name) {
				continue
			}
		}
		all = append(all, c)
		byTopic[c.Topic] = append(byTopic[c.Topic], c)
	}

	// Only the topics with the oldest lag can have the consumers with the oldest lag. That leaves out queues with rows: a
	// scheduled job ages from its due time, so its offset says nothing.
	var slowestPerTopic []*surveyedConsumer
	for topic, consumers := range byTopic {
		s.count(consumers)
		byTopic[topic] = filter(consumers, func(c *surveyedConsumer) bool { return c.JobRows == 0 })
		if len(byTopic[topic]) > 0 {
			slowestPerTopic = append(slowestPerTopic, byTopic[topic][0])
		}
	}
	v.oldest = filter(all, func(c *surveyedConsumer) bool { return c.JobRows > 0 })
	for _, last := range s.oldestOf(slowestPerTopic, now) {
		v.oldest = append(v.oldest, firstOf(byTopic[last.Topic], maxOldest)...)
	}
	v.oldest = s.oldestOf(v.oldest, now)

	late := filter(v.oldest, func(c *surveyedConsumer) bool { return c.Age >= minNamedAge })
	losing := filter(all, func(c *surveyedConsumer) bool { return c.Queue && c.skipped > 0 || !c.lastLoss.IsZero() })
	slices.SortStableFunc(losing, func(a, b *surveyedConsumer) int { return b.lastLoss.Compare(a.lastLoss) })
	v.named = firstOf(union(late, s.noteDeadLetters(all, now), firstOf(losing, maxLosing), firstOf(all, maxNamed)), maxNamed)
	s.measureAges(v.named, now)
	for _, c := range all {
		if c.Queue {
			c.jobs = s.Counts(c.Consumer, c.Records)
			v.lost += c.skipped
		}
		v.add(&c.consumerStats)
	}
	v.groups = s.surveyGroups(all)
	return v
}

func (v *survey) add(f *consumerStats) {
	t := &v.total
	t.Records += f.Records
	t.Age = max(t.Age, f.Age)
	v.maxLag = max(v.maxLag, f.Records)
	t.InFlight += f.InFlight
	t.Waiting += f.Waiting
	t.dead += f.dead
	t.skipped += f.skipped
	for state, n := range f.jobs {
		t.jobs[state] += n
	}
}

// count sets the unfinished and the skipped records of the consumers of one topic, and sorts the consumers
// that are furthest behind to the front.
func (s *Surveyor) count(consumers []*surveyedConsumer) {
	t, err := s.Catalog.Find(consumers[0].Topic)
	if err != nil || !slices.ContainsFunc(consumers, func(c *surveyedConsumer) bool { return c.FirstOpen() < t.Next }) {
		return
	}
	lowest, _ := s.Catalog.EstimateLowest(t) // zero if the index is corrupt, which has an alarm of its own
	for _, c := range consumers {
		lowest := lowest
		if c.Queue && t.HasPins() {
			// Pinned jobs lie below the floor and can still run. They would otherwise count as lost.
			lowest = t.Pins.From
		}
		c.first, c.Records = c.Unfinished(lowest, t.Next)
		c.skipped += gone(c.Consumer, lowest, t.Next)
	}
	slices.SortStableFunc(consumers, func(a, b *surveyedConsumer) int { return cmp.Compare(a.first, b.first) })
}

// measureAges sets Age for each consumer that has unfinished records and no Age yet.
func (s *Surveyor) measureAges(consumers []*surveyedConsumer, now time.Time) {
	for _, c := range consumers {
		if c.Records > 0 && !c.hasAge {
			lag, _ := s.Catalog.Lag(c.Consumer, now) // zero after an error, as in count
			c.Age = lag.Age
			c.hasAge = true
		}
	}
}

// oldestOf sorts consumers by the age of their lag, and returns the oldest.
func (s *Surveyor) oldestOf(consumers []*surveyedConsumer, now time.Time) []*surveyedConsumer {
	s.measureAges(consumers, now)
	slices.SortFunc(consumers, func(a, b *surveyedConsumer) int {
		return cmp.Or(cmp.Compare(b.Age, a.Age), a.CompareListed(b.Consumer.Consumer))
	})
	return firstOf(consumers, maxOldest)
}

// noteDeadLetters sets lastDead of each queue by comparing its dead letters with the previous survey. It returns the
// queues with the newest dead letters. The dead letters that the first survey finds count as old.
func (s *Surveyor) noteDeadLetters(all []*surveyedConsumer, now time.Time) (failing []*surveyedConsumer) {
	queues := map[record.Consumer]*surveyedConsumer{}
	for _, c := range all {
		if c.dead == 0 {
			continue
		}
		name := c.Consumer.Consumer
		if was := s.queues[name]; was != nil && record.IsSameConsumer(was.Epoch, c.Epoch) && was.dead >= c.dead {
			c.lastDead = was.lastDead
		} else if s.last != nil {
			c.lastDead = now
		}
		queues[name] = c
		failing = append(failing, c)
	}
	s.queues = queues
	slices.SortStableFunc(failing, func(a, b *surveyedConsumer) int { return b.lastDead.Compare(a.lastDead) })
	return firstOf(failing, maxFailing)
}

func firstOf(list []*surveyedConsumer, n int) []*surveyedConsumer { return list[:min(len(list), n)] }

func filter(list []*surveyedConsumer, keep func(*surveyedConsumer) bool) []*surveyedConsumer {
	return slices.DeleteFunc(slices.Clone(list), func(c *surveyedConsumer) bool { return !keep(c) })
}

// union concatenates the lists and drops duplicates. It takes quadratic time, so the lists must be short.
func union(lists ...[]*surveyedConsumer) (all []*surveyedConsumer) {
	for _, c := range slices.Concat(lists...) {
		if !slices.Contains(all, c) {
			all = append(all, c)
		}
	}
	return all
}

// ForPage returns the consumers whose age a recent survey has measured.
func (s *Surveyor) ForPage(context.Context) (shown []adminpage.Consumer, _ error) {
	view := s.View()
	if !view.Ready {
		return nil, errors.New("this node is not ready")
	}
	v := s.survey()
	for _, c := range union(v.oldest, v.named) {
		shown = append(shown, adminpage.Consumer{
			Topic: s.Catalog.ShownName(c.Topic), Name: c.Name, Queue: c.Queue, Paused: c.Paused, Lag: c.Records, Age: c.Age, Dead: c.dead, Skipped: c.skipped,
			FromLeader: view.IsLeader, InFlight: c.InFlight, Waiting: c.IdleWorkers(),
			Jobs: &adminpage.Jobs{Ready: c.jobs[jobs.Ready], Scheduled: c.jobs[jobs.Scheduled], Delayed: c.jobs[jobs.Delayed], Blocked: c.jobs[jobs.Blocked], Dead: c.jobs[jobs.Dead]},
		})
	}
	return shown, nil
}
