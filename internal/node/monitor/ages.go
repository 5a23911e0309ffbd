package monitor

import (
	"cmp"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/wire/record"
)

// farAhead is beyond any due time that matters. A lag measured then says when a scheduled job begins to age.
const farAhead = 100 * 365 * 24 * time.Hour

// measureAge makes c.since exact, if c has unfinished records. After an error, the next survey tries again.
func (s *Surveyor) measureAge(c *surveyedConsumer, now time.Time) {
	if !c.needsAge() {
		return
	}
	then := now.Round(0).Add(farAhead)
	if lag, err := s.Catalog.Consumers.WholeLag(c.Consumer, then); err == nil {
		c.since = then.Add(-lag.Age)
		c.isExact = true
	}
}

func (c *surveyedConsumer) needsAge() bool { return c.Records > 0 && !c.isExact }

func (c *surveyedConsumer) ageAt(now time.Time) time.Duration {
	if c.since.IsZero() {
		return 0
	}
	return time.Duration(max(now.UnixNano()-c.since.UnixNano(), 0))
}

// agesByOffset is false for a queue with rows: a scheduled job ages from its due time.
func (c *surveyedConsumer) agesByOffset() bool {
	return c.JobRows == 0 && !isRedrive(c.Consumer.Consumer)
}

// slowest returns the first of a topic's consumers that ages by its offset, or nil.
func slowest(consumers []*surveyedConsumer) *surveyedConsumer {
	if i := slices.IndexFunc(consumers, (*surveyedConsumer).agesByOffset); i >= 0 {
		return consumers[i]
	}
	return nil
}

// measureOldest makes the ages exact that can rank a consumer among the oldest. Apart from queues with rows, such a consumer is
// among the slowest of a partition, in one of the topics with the oldest lag.
func (s *Surveyor) measureOldest(now time.Time) {
	isOlder := func(a, b *surveyedConsumer) int {
		return cmp.Or(cmp.Compare(b.ageAt(now), a.ageAt(now)), a.CompareListed(b.Consumer.Consumer))
	}
	estimated := newRanking(maxExactAges, isOlder)
	partitions := newRanking(maxExactAges, isOlder)
	for _, consumers := range s.topics {
		if c := slowest(consumers); c != nil && c.needsAge() {
			estimated.add(c)
		} else if c != nil && c.Records > 0 {
			partitions.add(c)
		}
		for _, c := range consumers {
			if c.JobRows > 0 {
				s.measureAge(c, now)
			}
		}
	}
	for _, c := range estimated.best {
		s.measureAge(c, now)
		partitions.add(c)
	}
	topics := map[string]bool{}
	for _, last := range partitions.best {
		topics[record.BaseTopic(last.Topic)] = true
		if len(topics) > maxOldest {
			return
		}
		for _, c := range firstOf(filter(s.topics[last.Topic], (*surveyedConsumer).agesByOffset), maxOldest) {
			s.measureAge(c, now)
		}
	}
}

// setAge sets the Age of w to the highest that is known of its partitions.
func (w *wholeConsumer) setAge(now time.Time) {
	w.Age = 0
	for _, c := range w.partitions {
		w.Age = max(w.Age, c.ageAt(now))
	}
}

// measureAges makes the ages of some consumers exact.
func (s *Surveyor) measureAges(consumers []*wholeConsumer, now time.Time) {
	for _, w := range consumers {
		for _, c := range w.partitions {
			s.measureAge(c, now)
		}
		w.setAge(now)
	}
}

func byAge(a, b *wholeConsumer) int { return thenByName(cmp.Compare(b.Age, a.Age), a, b) }

// thenByName breaks a tie, so that the same consumers keep their series.
func thenByName(order int, a, b *wholeConsumer) int {
	if order != 0 {
		return order
	}
	return a.CompareListed(b.Consumer)
}
