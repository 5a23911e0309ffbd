package replica

import (
	"errors"
	"hash/crc32"
	"reflect"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/machine"
)

// oracle knows everything that happened in a simulated cluster, and compares each step with Raft's safety
// properties and logd's promises. Each violation names its check, and the tests of planted bugs expect those
// names.
type oracle struct {
	mu    sync.Mutex
	begin time.Time
	trace [400]event // a ring buffer of the latest events
	seen  int        // events so far
	found *violation // the first one
	stop  chan struct{}

	entries map[place]fact       // every entry that any node stored
	chosen  []uint64             // term of each committed entry, by index; 0 unknown
	by      []uint64             // by index, the term in which it was seen committed; never earlier than the commit
	leaders map[uint64]string    // by term
	lasts   map[uint64]appliedAt // the result of applying each entry, by index
	applied uint64               // newest entry applied by any node
	config  raft.Configuration   // newest committed
	configs map[place]string     // the servers in each configuration entry
	shadows map[string]*shadow

	anyReady bool // nodes may be ready too early, because a test examines the effect

	model   *simModel
	content []string // the text of each record, by position
	births  []uint64 // the index of each record's entry, by position
	first   map[string]uint64
	unknown map[string]int // anonymous records whose outcome a producer did not learn
	acked   uint64         // the highest acknowledged offset plus one

	consumed consumed
	counts   counts
}

type appliedAt struct {
	term   uint64
	crc    uint32
	digest uint32
}

func newOracle(model *simModel) *oracle {
	o := &oracle{
		begin: time.Now(), stop: make(chan struct{}), model: model, consumed: newConsumed(),
		entries: map[place]fact{}, chosen: make([]uint64, 1), by: make([]uint64, 1), leaders: map[uint64]string{}, lasts: map[uint64]appliedAt{},
		configs: map[place]string{}, shadows: map[string]*shadow{}, first: map[string]uint64{}, unknown: map[string]int{},
	}
	model.onFinish = o.finishes
	return o
}

// digest returns a checksum of a state machine's whole state.
func digest(m *machine.Machine) uint32 { return crc32.Checksum(m.Encode(), castagnoli) }

// made checks the state machine that a node starts with.
func (o *oracle) made(n *simNode, m *machine.Machine, next uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	id := n.id
	if !n.alive.Load() {
		return
	}
	if m.Applied == 0 {
		return
	}
	switch at, ok := o.lasts[m.Applied]; {
	case !ok:
		o.violated("state machine safety", "%s restores a state at entry %d, which no node applied", id, m.Applied)
	case at.digest != digest(m):
		o.violated("state machine safety", "%s restores another state at entry %d than the others had", id, m.Applied)
	case next != uint64(m.Next):
		o.violated("visible", "%s shows offsets up to %d with a state that ends at %d", id, next, m.Next)
	}
}

// applies checks an entry that a node's state machine has applied.
func (o *oracle) applies(n *simNode, l *raft.Log, m *machine.Machine, outcomes []machine.Outcome, pub []commitlog.Applied) {
	o.mu.Lock()
	defer o.mu.Unlock()
	id := n.id
	if !n.alive.Load() {
		return
	}
	o.counts.Applied++
	s := o.shadow(id)
	if l.Index <= s.applied {
		o.violated("applied once", "%s applies entry %d after %d", id, l.Index, s.applied)
		return
	}
	s.applied = l.Index
	p, ok := s.at(l.Index)
	if !ok || p.term != l.Term {
		o.violated("committed is stored", "%s applies entry %d of term %d, and has not stored it", id, l.Index, l.Term)
		return
	}
	for i := uint64(len(o.chosen)); i <= l.Index; i++ {
		p, _ := s.at(i)
		o.chosen = append(o.chosen, p.term)
		o.by = append(o.by, s.term())
	}
	if c := o.chosen[l.Index]; c != 0 && c != l.Term {
		o.violated("state machine safety", "%s applies entry %d of term %d, elsewhere it was of term %d", id, l.Index, l.Term, c)
		return
	}
	now := appliedAt{term: l.Term, crc: crc32.Checksum(l.Data, castagnoli), digest: digest(m)}
	if was, ok := o.lasts[l.Index]; ok {
		if was != now {
			o.violated("state machine safety", "%s is another after entry %d than the others: %+v, %+v", id, l.Index, now, was)
		}
		return
	}
	if l.Index < o.applied {
		o.violated("applied once", "%s applies entry %d, which others passed over before %d", id, l.Index, o.applied)
		return
	}
	for i := o.applied + 1; i < l.Index; i++ {
		if f, ok := o.entries[place{i, o.chosen[i]}]; ok && (f.typ == raft.LogCommand || f.typ == raft.LogConfiguration) {
			o.violated("applied once", "%s applies entry %d and passed over %d", id, l.Index, i)
			return
		}
	}
	o.lasts[l.Index], o.applied = now, l.Index
	switch {
	case l.Type == raft.LogConfiguration:
		o.config = raft.DecodeConfiguration(l.Data)
		o.note(id, "applies a configuration of .. servers at ..", uint64(len(o.config.Servers)), l.Index)
	case !entry.IsControl(l.Data):
		o.records(id, l, outcomes, pub)
	default:
		c, _ := entry.DecodeControl(l.Data) // the machine has applied it
		o.model.control(c)
	}
	if rule, err := o.model.compareConsumers(m); err != nil {
		o.violated(rule, "%s after entry %d: %v", id, l.Index, err)
	}
	if o.found == nil && m.Next != o.model.next {
		o.violated("offsets", "%s ends at offset %d after entry %d, %d was expected", id, m.Next, l.Index, o.model.next)
	}
}

// records compares the decisions about an entry with the model's, and takes
// note of the records; mu is held.
func (o *oracle) records(id string, l *raft.Log, outcomes []machine.Outcome, pub []commitlog.Applied) {
	i := 0
	err := entry.Batches(l.Data, func(h *entry.Batch) {
		want := o.model.decide(l.Index, h, l.Data[h.Pos:h.Pos+h.Len])
		if i >= len(outcomes) || !reflect.DeepEqual(outcomes[i], want) {
			o.violated("once", "%s decides %+v about batch %d of entry %d, producer %x, sequence %d; right is %+v",
				id, outcomes, i, l.Index, h.Producer[:2], h.FirstSeq, want)
		}
		i++
		if want.Verdict != machine.Accepted {
			o.counts.Refused++
			return
		}
		parts := h.Parts
		if parts == nil && h.Marks == nil {
			parts = []record.Part{{Topic: record.DefaultTopic, Count: h.Count, Key: h.Key, Records: l.Data[h.Pos : h.Pos+h.Len]}}
		}
		group := entry.Batch{Producer: h.Producer}
		for j, p := range parts {
			if !p.Joined {
				group.Key = p.Key
			}
			if want.Parts != nil && want.Parts[j].Verdict != machine.Accepted {
				continue
			}
			if len(pub) == 0 || pub[0].FirstOffset != uint64(len(o.content)) || pub[0].Count != p.Count || pub[0].Index != l.Index {
				o.violated("offsets", "%s publishes %+v for %d records at position %d", id, pub, p.Count, len(o.content))
				return
			}
			pub = pub[1:]
			for _, msg := range texts(p.Records) {
				if group.HasKey() && o.first[msg] < uint64(o.model.topic(p.Topic).records[0].position) {
					delete(o.first, msg) // a request key does not count for a later topic of the same name
				}
				if p.Done != nil && p.Done.Action == record.GiveUp {
					delete(o.first, msg) // an earlier queue of the same name may have made it a dead letter too
				}
				o.born(id, &group, l.Index, msg)
			}
		}
	})
	if err != nil || len(pub) > 0 {
		o.violated("offsets", "%s: entry %d: %v, and %d batches too many", id, l.Index, err, len(pub))
	}
}

// born notes a record at the next position; mu is held. A record may appear twice only if its producer or key was
// forgotten in between, or if its anonymous producer did not learn the outcome.
func (o *oracle) born(id string, h *entry.Batch, index uint64, msg string) {
	if off, ok := o.first[msg]; ok {
		since := o.births[off]
		forgotten := o.model.gone[h.Producer] > since || h.HasKey() && o.model.lost[h.Key] > since
		if !forgotten && o.unknown[msg] == 0 {
			o.violated("once", "%s appends %.20q at offset %d, entry %d, it is at %d already, entry %d; producer %x forgotten at %d, key %x at %d", id, msg, len(o.content), index, off, since,
				h.Producer[8:], o.model.gone[h.Producer], h.Key, o.model.lost[h.Key])
		}
		if o.unknown[msg] > 0 {
			o.unknown[msg]--
		}
	}
	o.first[msg] = uint64(len(o.content))
	o.content = append(o.content, msg)
	o.births = append(o.births, index)
}

// acks checks the result that a producer got. The parameter since is what o.sent() returned when the producer first
// sent the batch.
func (o *oracle) acks(n *simNode, res Result, msgs []string, since uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	id := n.id
	if !n.alive.Load() {
		return
	}
	o.counts.Acks++
	if res.Duplicate {
		o.counts.Repeats++
	} else if uint64(res.FirstOffset) < since {
		o.violated("real time", "%s gives offset %d to a batch sent after %d was acknowledged", id, res.FirstOffset, since)
	}
	if int(res.Count) != len(msgs) {
		o.violated("acknowledged", "%s acknowledges %d records of %d", id, res.Count, len(msgs))
	}
	for i, msg := range msgs {
		off := uint64(res.FirstOffset) + uint64(i)
		switch unnamed := o.model.topics[0].records; {
		case off >= uint64(len(unnamed)):
			o.violated("acknowledged", "%s acknowledges %q at offset %d, and no node has applied it", id, msg, off)
		case unnamed[off].text != msg || unnamed[off].position >= res.Position:
			o.violated("acknowledged", "%s acknowledges %q at offset %d, where %q is", id, msg, off, unnamed[off].text)
		}
		o.acked = max(o.acked, off+1)
	}
}

// sent returns the lowest offset that a batch sent from now on may get.
func (o *oracle) sent() uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.acked
}

// unsure notes that a producer without sequences did not learn an outcome.
func (o *oracle) unsure(msg string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.unknown[msg]++
}

// hasEvicted reports whether the model has forgotten a producer.
func (o *oracle) hasEvicted(id [16]byte) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.model.gone[id] > 0
}

// reads checks the records that a reader got from a node.
func (o *oracle) reads(n *simNode, batches []commitlog.RecordBatch, next uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	id := n.id
	if !n.alive.Load() {
		return
	}
	o.counts.Reads++
	if next > uint64(len(o.content)) {
		o.violated("committed only", "%s shows offsets up to %d, only %d are committed", id, next, len(o.content))
		return
	}
	for _, b := range batches {
		got := texts(b.Records)
		if len(got) != int(b.Count) {
			o.violated("committed only", "%s reads %d records of %d at %d", id, len(got), b.Count, b.FirstOffset)
			return
		}
		for i, msg := range got {
			off := b.FirstOffset + uint64(i)
			if off >= uint64(len(o.content)) || o.content[off] != msg {
				o.violated("committed only", "%s reads %q at offset %d, which is not what is committed there", id, msg, off)
				return
			}
		}
	}
}

// committed returns how many records are committed, as far as a node has applied them.
func (o *oracle) committed() uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return uint64(len(o.content))
}

// ready checks that a node that reports ready has the records that were committed when it started.
func (o *oracle) ready(n *simNode, next uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !n.alive.Load() {
		return
	}
	o.note(n.id, "is ready, showing .. of .. committed when it started", next, n.behind)
	if next < n.behind && !o.anyReady {
		o.violated("ready has everything", "%s is ready with %d records, and %d were committed when it started", n.id, next, n.behind)
	}
}

// ended checks that a node that stopped by itself had a reason to.
func (o *oracle) ended(n *simNode, err error) {
	if err == nil || !n.alive.Load() {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.counts.Ends++
	o.note(n.id, "stops: "+err.Error())
	switch {
	case errors.Is(err, ErrRaftStopped):
		if !n.host.leaving.Load() {
			o.violated("stops", "%s: %v", n.id, err)
		}
	case !n.faulty.Load():
		o.violated("stops", "%s: %v", n.id, err)
	}
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)
