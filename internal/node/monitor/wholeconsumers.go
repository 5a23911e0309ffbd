package monitor

import (
	"time"

	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// wholeConsumer is a cursor or a queue with the sums of its partitions. Each survey makes new ones.
type wholeConsumer struct {
	record.Consumer // with the bare name of its topic
	consumerStats
	partitions []*surveyedConsumer // later surveys change them, so readers of a survey use only their number
	paused     int                 // how many partitions are paused
}

func (w *wholeConsumer) addPartition(c *surveyedConsumer) {
	w.add(&c.consumerStats)
	w.partitions = append(w.partitions, c)
	if c.Paused {
		w.paused++
	}
}

// sumPartitions returns each cursor and queue under the bare name of its topic.
func (s *Surveyor) sumPartitions() map[record.Consumer]*wholeConsumer {
	sums := make(map[record.Consumer]*wholeConsumer, len(s.topics))
	for partition, consumers := range s.topics {
		topic := record.BaseTopic(partition)
		for _, c := range consumers {
			if c.Queue {
				s.measureQueue(c)
			}
			name := record.Consumer{Topic: topic, Name: c.Name, Queue: c.Queue}
			if sums[name] == nil {
				sums[name] = &wholeConsumer{Consumer: name}
			}
			sums[name].addPartition(c)
		}
	}
	return sums
}

// uncommitted holds, by partition, the lag of a Kafka group that has no commit there. It is the same for all such groups.
// The agenda passes over a partition without cursors, so each survey counts these again.
type uncommitted struct{ current, earlier map[string]*surveyedConsumer }

func (u *uncommitted) beginSurvey() {
	u.earlier = u.current
	u.current = map[string]*surveyedConsumer{}
}

// addUncommitted adds the partitions in which a Kafka group has yet to commit.
func (s *Surveyor) addUncommitted(w *wholeConsumer, now time.Time) {
	committed := make([]*machine.Consumer, len(w.partitions))
	for i, c := range w.partitions {
		committed[i] = c.Consumer
	}
	for _, start := range s.Catalog.Consumers.Uncommitted(w.Consumer, committed) {
		if s.uncommitted.current[start.Topic] == nil {
			s.uncommitted.current[start.Topic] = s.countUncommitted(start, now)
		}
		w.addPartition(s.uncommitted.current[start.Topic])
	}
}

func (s *Surveyor) countUncommitted(start *machine.Consumer, now time.Time) *surveyedConsumer {
	c := &surveyedConsumer{Consumer: start}
	t, err := s.Catalog.Topics.Find(start.Topic)
	if err != nil { // the topic has just been deleted
		return c
	}
	_ = s.count(t, []*surveyedConsumer{c}) // a corrupt index has an alarm of its own
	c.skipped = 0                          // the group has not passed the deleted records; it begins after them
	if c.Held > 0 {
		c.heldSince = now
	}
	if was := s.uncommitted.earlier[start.Topic]; was != nil && was.topicID == t.ID {
		c.inherit(was, &t, now)
	}
	c.topicID = t.ID
	s.measureAge(c, now)
	return c
}
