package produce

import "hash/maphash"

// maxProven bounds the topics that a gate remembers, to about 300 KB.
const maxProven = 1 << 14

// gate decides how the records of one ProduceStream travel. The refusal of a part does not stop the parts
// behind it. So a record that may well be refused must be the only one of its stream without an outcome. That
// applies to a conditional record, one with a done, and the first record for a topic.
type gate struct {
	kind     kind   // changes once, to inParts, while the stream has no other record under way
	topic    string // of the last record
	doubtful bool   // the last record may well be refused

	seed   maphash.Seed
	proven map[uint64]struct{} // hashes of the topics for which the stream has sent a part
}

// pass notes the stream's next record. It returns whether o must wait for all outcomes before it.
func (g *gate) pass(o *op) (waits bool) {
	repeats := o.topic == g.topic
	g.topic = o.topic
	if g.kind != inParts {
		if o.kind() != inParts {
			return false
		}
		g.kind, g.seed, g.proven = inParts, maphash.MakeSeed(), map[uint64]struct{}{}
	}
	waits = g.doubtful
	g.doubtful = !repeats && g.add(o.topic) || o.hasCondition()
	return waits || g.doubtful
}

// add remembers a topic, and returns whether it is new.
func (g *gate) add(topic string) bool {
	h := maphash.String(g.seed, topic)
	if _, ok := g.proven[h]; ok {
		return false
	}
	if len(g.proven) == maxProven {
		clear(g.proven)
	}
	g.proven[h] = struct{}{}
	return true
}
