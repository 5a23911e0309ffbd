package sim

import (
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

// simModel predicts the state machine's decisions. It is a second implementation, as simple as possible, with
// lists and linear searches.
type simModel struct {
	entry            simEntry    // the current one
	appends          []simAppend // of the current batch
	next             record.Position
	topics           []*simTopic   // all that ever existed, by id
	log              []simLocation // by position
	tagged           map[string][]simLocation
	format           int
	hasSwitched      bool
	switchedAt       record.Position   // where the log ended at the switch to format 3
	erasures         manifest.Erasures // that await their purge, as the state machine has them
	limits           entry.Limits
	producers        []*simProducer // least recently appended first
	keys             []simRequestID // the newest request ids, oldest first
	evictedProducers map[[16]byte]uint64
	forgottenIDs     map[[16]byte]uint64 // request id → entry at which it left keys
	maxProducers     int
	maxNewestIDs     int

	ids        []simRequestID // the request ids that are kept by age, oldest first
	evictedIDs int
	ticks      uint32
	onExpiry   func(simRequestID) // may be nil

	consumers map[record.Consumer]*simConsumer
	epochs    map[simEpoch]*simConsumer                               // all that ever existed
	onFinish  func(in simInput, by *record.Mark, output *record.Part) // may be nil

	onJobChange   func(in simInput, by *record.Mark) // may be nil
	refusedLeases int

	jumpedTo record.Offset // the highest target
	jumpedBy simEntry      // the last jump

	transactors map[string]*simTransactor // by transactional id
	relayed     *record.Offset            // where simRelay is; nil until a transaction has created it
	outcomes    *simTopic                 // of transactions. They have positions, but are in no list of topics
}

type simProducer struct {
	id            [16]byte
	principalHash uint64
	epoch         uint32
	batches       []simBatch // all of this epoch
}

type simBatch struct {
	firstSeq  uint64
	offset    record.Offset
	count     uint32
	positions map[int]simPlacement // of each accepted part, by its index in the batch
}

func newSimModel(maxProducers, maxNewestIDs int) *simModel {
	m := &simModel{maxProducers: maxProducers, maxNewestIDs: maxNewestIDs, evictedProducers: map[[16]byte]uint64{}, forgottenIDs: map[[16]byte]uint64{}}
	m.consumers, m.epochs = map[record.Consumer]*simConsumer{}, map[simEpoch]*simConsumer{}
	m.tagged = map[string][]simLocation{}
	m.transactors = map[string]*simTransactor{}
	m.outcomes = &simTopic{id: record.OutcomesTopicID, name: "the outcomes", whole: new(simWhole)}
	m.create(record.DefaultTopic, record.TopicConfig{}, 0)
	return m
}

func (m *simModel) decide(index uint64, h *entry.Batch) machine.Outcome {
	m.entry = simEntry(index)
	m.appends = nil
	var p *simProducer
	at := -1
	for i, x := range m.producers {
		if x.id == h.Producer {
			p, at = x, i
		}
	}
	sequenced := h.Producer != [16]byte{}
	if sequenced {
		if o, ok := m.refuse(p, h); ok {
			return o
		}
	}
	o := machine.Outcome{Verdict: machine.Accepted, Count: h.Count}
	var positions map[int]simPlacement
	var offset record.Offset
	switch {
	case h.Marks != nil:
		for i := range h.Marks {
			o.Marks = append(o.Marks, m.mark(&h.Marks[i], nil))
		}
	case !h.Legacy:
		o.Parts, positions = m.decideParts(index, h)
	default:
		part, known := m.findID(m.requestIDOf(h, 0, 0))
		if known {
			o.Verdict = machine.Duplicate
		} else {
			part.Offset = record.Offset(len(m.topics[0].records))
			m.remember(index, m.requestIDOf(h, 0, 0))
			m.append(m.topics[0], &h.Parts[0], h.Timestamp)
			m.appends = []simAppend{{topic: m.topics[0], records: h.Parts[0].Records, first: &h.Parts[0]}}
		}
		o.Parts, offset = []machine.PartOutcome{part}, part.Offset
	}
	if sequenced {
		if p == nil {
			p = &simProducer{id: h.Producer, principalHash: h.PrincipalHash, epoch: h.Epoch}
		} else {
			m.producers = append(m.producers[:at:at], m.producers[at+1:]...)
		}
		if h.Epoch > p.epoch {
			p.epoch, p.batches = h.Epoch, nil
		}
		p.batches = append(p.batches, simBatch{h.FirstSeq, offset, h.Count, positions})
		m.producers = append(m.producers, p)
		if len(m.producers) > m.maxProducers {
			m.evictedProducers[m.producers[0].id] = index
			m.producers = m.producers[1:]
		}
	}
	return o
}

// refuse returns the verdict on a batch that is not the next one of its producer.
func (m *simModel) refuse(p *simProducer, h *entry.Batch) (machine.Outcome, bool) {
	switch {
	case p == nil && h.FirstSeq != 0, p != nil && p.principalHash != h.PrincipalHash:
		return machine.Outcome{Verdict: machine.UnknownProducer}, true
	case p == nil:
		return machine.Outcome{}, false
	case h.Epoch < p.epoch:
		return machine.Outcome{Verdict: machine.Fenced, Epoch: p.epoch}, true
	case h.Epoch > p.epoch:
		return machine.Outcome{Verdict: machine.Gap}, h.FirstSeq != 0
	}
	var want uint64
	for i, b := range p.batches {
		want = b.firstSeq + uint64(b.count)
		if i >= len(p.batches)-record.Window && b.firstSeq == h.FirstSeq && b.count == h.Count {
			parts := []machine.PartOutcome{{Verdict: machine.Duplicate, Offset: b.offset}}
			if !h.Legacy {
				parts = m.repeatParts(h, b.positions)
			} else if o, ok := m.findID(m.requestIDOf(h, 0, 0)); ok && o.Offset == b.offset {
				parts[0] = o
			}
			return machine.Outcome{Verdict: machine.Duplicate, Count: b.count, Parts: parts}, true
		}
	}
	return machine.Outcome{Verdict: machine.Gap, Want: want}, h.FirstSeq != want
}

// texts returns the records of a batch.
func texts(records []byte) []string {
	out, ok := testutil.Records[string](records)
	if !ok {
		panic("malformed batch")
	}
	return out
}
