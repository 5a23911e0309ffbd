package monitor

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/wire/record"
)

// wholeConsumer is a cursor or a queue with the sums of its partitions, and the highest age.
type wholeConsumer struct {
	record.Consumer // with the bare name of its topic
	consumerStats
	partitions int
	isPaused   bool // in any partition
}

func (w *wholeConsumer) addPartition(c *surveyedConsumer, now time.Time) {
	w.add(&c.consumerStats)
	w.Age = max(w.Age, c.ageAt(now))
	w.partitions++
	w.isPaused = w.isPaused || c.Paused
}

// wholeConsumers returns the consumers for the admin page: those of v, and enough others that the partitions of one
// consumer cannot take all of the page's rows.
func (s *Surveyor) wholeConsumers(v *survey, now time.Time) []*wholeConsumer {
	sums, unpartitioned := s.sumPartitions(now)
	oldest := v.oldest
	if len(sums) > 0 {
		oldest = s.oldest(unpartitioned, now)
	}
	shown := map[record.Consumer]*wholeConsumer{}
	for _, c := range slices.Concat(oldest, v.named) {
		name := c.wholeName()
		w := sums[name]
		if w == nil {
			w = &wholeConsumer{Consumer: name}
			w.addPartition(c, now)
		}
		shown[name] = w
	}
	oldestSums := newRanking(maxOldest, func(a, b *wholeConsumer) int { return cmp.Or(cmp.Compare(b.Age, a.Age), a.Compare(b.Consumer)) })
	for _, w := range sums {
		oldestSums.add(w)
	}
	for _, w := range oldestSums.best {
		shown[w.Consumer] = w
	}
	return slices.Collect(maps.Values(shown))
}

// sumPartitions returns the sums of the consumers of partitioned topics, and the consumers of the other topics.
//
// It reads at most maxExactAges records for ages. A consumer keeps its age until it moves, so later surveys reach the rest.
func (s *Surveyor) sumPartitions(now time.Time) (sums map[record.Consumer]*wholeConsumer, unpartitioned map[string][]*surveyedConsumer) {
	isPartitioned := map[string]bool{}
	for name := range s.topics {
		if base := record.BaseTopic(name); base != name {
			isPartitioned[base] = true
		}
	}
	if len(isPartitioned) == 0 {
		return nil, s.topics
	}
	sums = map[record.Consumer]*wholeConsumer{}
	unpartitioned = map[string][]*surveyedConsumer{}
	reads := 0
	for topic, consumers := range s.topics {
		if !isPartitioned[record.BaseTopic(topic)] {
			unpartitioned[topic] = consumers
			continue
		}
		for _, c := range consumers {
			if c.isRedrive() {
				continue
			}
			if c.needsAge() && reads < maxExactAges {
				reads++
				s.measureAge(c, now)
			}
			name := c.wholeName()
			if sums[name] == nil {
				sums[name] = &wholeConsumer{Consumer: name}
			}
			sums[name].addPartition(c, now)
		}
	}
	return sums, unpartitioned
}

func (c *surveyedConsumer) wholeName() record.Consumer {
	return record.Consumer{Topic: record.BaseTopic(c.Topic), Name: c.Name, Queue: c.Queue}
}
