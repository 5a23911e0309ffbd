package monitor

import (
	"cmp"
	"slices"
	"time"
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
func (c *surveyedConsumer) agesByOffset() bool { return c.JobRows == 0 && !c.isRedrive() }

// slowest returns the first of a topic's consumers that ages by its offset, or nil.
func slowest(consumers []*surveyedConsumer) *surveyedConsumer {
	if i := slices.IndexFunc(consumers, (*surveyedConsumer).agesByOffset); i >= 0 {
		return consumers[i]
	}
	return nil
}

// oldest returns the consumers with the oldest lag. Apart from queues with rows, only the topics with the oldest lag can have them.
func (s *Surveyor) oldest(among map[string][]*surveyedConsumer, now time.Time) []*surveyedConsumer {
	byAge := func(a, b *surveyedConsumer) int { return thenByName(cmp.Compare(b.ageAt(now), a.ageAt(now)), a, b) }
	estimated := newRanking(maxExactAges, byAge)
	topics := newRanking(maxOldest, byAge)
	oldest := newRanking(maxOldest, byAge)
	for _, consumers := range among {
		if c := slowest(consumers); c != nil && c.needsAge() {
			estimated.add(c)
		} else if c != nil {
			topics.add(c)
		}
		for _, c := range consumers {
			if c.JobRows > 0 {
				s.measureAge(c, now)
				oldest.add(c)
			}
		}
	}
	for _, c := range estimated.best {
		s.measureAge(c, now)
		topics.add(c)
	}
	for _, last := range topics.best {
		for _, c := range firstOf(filter(among[last.Topic], (*surveyedConsumer).agesByOffset), maxOldest) {
			s.measureAge(c, now)
			oldest.add(c)
		}
	}
	return oldest.best
}

// copyWithAges returns copies, which later surveys leave alone.
func (s *Surveyor) copyWithAges(consumers []*surveyedConsumer, now time.Time) (copies []*surveyedConsumer) {
	for _, c := range consumers {
		s.measureAge(c, now)
		shown := *c
		shown.Age = c.ageAt(now)
		copies = append(copies, &shown)
	}
	return copies
}

// thenByName breaks a tie, so that the same consumers keep their series.
func thenByName(order int, a, b *surveyedConsumer) int {
	if order != 0 {
		return order
	}
	return a.CompareListed(b.Consumer.Consumer)
}
