package produce

import (
	"hash/maphash"

	"github.com/logd-io/logd/internal/wire/record"
)

// maxSeenTopics bounds the topics that a gate remembers, to about 300 KB.
const maxSeenTopics = 1 << 14

// gate decides when a record of a ProduceStream must wait for earlier ones.
// When the leader refuses a part, it still appends the later parts. So a record that is at risk of refusal must be the
// only one of its stream without an outcome. That applies to a conditional record, a record with a done token, and the
// first record for a topic.
type gate struct {
	topic  string // the topic of the last record
	atRisk bool   // the last record is at risk of refusal

	seed       maphash.Seed
	seenTopics map[uint64]struct{} // hashes of the topics for which the stream has sent a part
}

// newGate returns the gate of a new stream. Plain records for "default" at its start need not wait: that topic always
// exists. If it is full for one record and not for the next, the stream ends with an unknown outcome, as for any topic.
func newGate() gate { return gate{topic: record.DefaultTopic} }

// pass registers o as the stream's next record. It returns whether o must wait until all earlier records have their
// outcomes.
func (g *gate) pass(o *op) (waits bool) {
	repeats := o.topic == g.topic
	g.topic = o.topic
	followsRisk := g.atRisk
	isNew := false
	if !repeats {
		isNew = g.add(o.topic)
	}
	g.atRisk = isNew || o.hasCondition()
	return followsRisk || g.atRisk
}

// add remembers a topic, and returns whether it is new.
func (g *gate) add(topic string) bool {
	if g.seenTopics == nil {
		g.seed = maphash.MakeSeed()
		g.seenTopics = map[uint64]struct{}{}
	}
	h := maphash.String(g.seed, topic)
	if _, ok := g.seenTopics[h]; ok {
		return false
	}
	if len(g.seenTopics) == maxSeenTopics {
		// Forgetting is safe: the next record of each topic merely travels alone again.
		clear(g.seenTopics)
	}
	g.seenTopics[h] = struct{}{}
	return true
}
