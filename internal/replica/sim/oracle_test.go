package sim

import (
	"errors"
	"fmt"
	"hash/crc32"
	"reflect"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// oracle knows everything that happened in a simulated cluster, and compares each step with Raft's safety
// properties and logd's promises. Each violation names its check, and the tests of planted bugs expect those
// names.
type oracle struct {
	mu         sync.Mutex
	begin      time.Time
	trace      [400]event // a ring buffer of the latest events
	eventCount int        // events so far
	file       *traceFile // all events; may be nil
	found      *violation // the first one
	stop       chan struct{}

	entries        map[entryID]entryInfo   // every entry that any node stored
	committedTerms []uint64                // term of each committed entry, by index; 0 unknown
	committedIn    []uint64                // by index, the term in which it was seen committed; never earlier than the commit
	leaders        map[uint64]string       // by term
	appliedStates  map[uint64]appliedState // the result of applying each entry, by index
	applied        uint64                  // newest entry applied by any node
	config         raft.Configuration      // newest committed
	configs        map[entryID]string      // the servers in each configuration entry
	shadows        map[string]*shadow

	model        *simModel
	content      []string // the text of each record, by position
	entryIndexes []uint64 // the index of each record's entry, by position
	positions    map[string]uint64
	unknown      map[string]int // anonymous records whose outcome a producer did not learn
	acked        uint64         // the highest acknowledged offset plus one

	ackedPosition record.Position // the highest that a client of partitions has got with an acknowledgement

	packs    packHistory
	consumed consumerHistory
	counts   counts

	cutStamps cutStamps // after the last control entry
}

type appliedState struct {
	term   uint64
	crc    uint32
	digest uint32
}

func newOracle(model *simModel) *oracle {
	o := &oracle{
		begin: time.Now(), stop: make(chan struct{}), model: model, consumed: newConsumerHistory(), packs: newPackHistory(),
		entries: map[entryID]entryInfo{}, committedTerms: make([]uint64, 1), committedIn: make([]uint64, 1), leaders: map[uint64]string{}, appliedStates: map[uint64]appliedState{},
		configs: map[entryID]string{}, shadows: map[string]*shadow{}, positions: map[string]uint64{}, unknown: map[string]int{},
	}
	model.onFinish, model.onExpiry, model.onJobChange = o.checkFinish, o.checkExpiry, o.checkJobChange
	return o
}

// digest returns a checksum of a state machine's whole state. It is no CRC-32C, which the state's own checksums could cancel.
func digest(m *machine.Machine) uint32 {
	sum := crc32.NewIEEE()
	_ = m.Snapshot().Write(sum) // a corrupt state ends early, so its checksum differs
	return sum.Sum32()
}

// checkRestored checks the state machine that a node starts with.
func (o *oracle) checkRestored(n *simNode, m *machine.Machine, next uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	id := n.id
	if !n.alive.Load() {
		return
	}
	o.packs.noteMove(n)
	if m.Applied == 0 {
		return
	}
	switch at, ok := o.appliedStates[m.Applied]; {
	case !ok:
		o.violateLocked("state machine safety", "%s restores a state at entry %d, which no node applied", id, m.Applied)
	case at.digest != digest(m):
		o.violateLocked("state machine safety", "%s restores another state at entry %d than the others had", id, m.Applied)
	case next != uint64(m.Next):
		o.violateLocked("next", "%s shows positions up to %d with a state that ends at %d", id, next, m.Next)
	}
}

// checkApplied checks an entry that a node's state machine has applied.
func (o *oracle) checkApplied(n *simNode, l *raft.Log, m *machine.Machine, outcomes []machine.Outcome, pub []commitlog.Applied) {
	o.mu.Lock()
	defer o.mu.Unlock()
	id := n.id
	if !n.alive.Load() {
		return
	}
	o.counts.Applied++
	s := o.shadow(id)
	if l.Index <= s.applied {
		o.violateLocked("applied once", "%s applies entry %d after %d", id, l.Index, s.applied)
		return
	}
	s.applied = l.Index
	if m.Manifest().Head != n.r.Topics().View().Head {
		o.packs.noteMove(n)
	}
	p, ok := s.at(l.Index)
	if !ok || p.term != l.Term {
		o.violateLocked("committed is stored", "%s applies entry %d of term %d, and has not stored it", id, l.Index, l.Term)
		return
	}
	for i := uint64(len(o.committedTerms)); i <= l.Index; i++ {
		p, _ := s.at(i)
		o.committedTerms = append(o.committedTerms, p.term)
		o.committedIn = append(o.committedIn, s.term())
	}
	if c := o.committedTerms[l.Index]; c != 0 && c != l.Term {
		o.violateLocked("state machine safety", "%s applies entry %d of term %d, elsewhere it was of term %d", id, l.Index, l.Term, c)
		return
	}
	now := appliedState{term: l.Term, crc: crc32.Checksum(l.Data, castagnoli), digest: digest(m)}
	if was, ok := o.appliedStates[l.Index]; ok {
		if was != now {
			o.violateLocked("state machine safety", "%s has a different state after entry %d than the other nodes: %+v, %+v", id, l.Index, now, was)
		}
		return
	}
	if l.Index < o.applied {
		o.violateLocked("applied once", "%s applies entry %d, which other nodes skipped before %d", id, l.Index, o.applied)
		return
	}
	for i := o.applied + 1; i < l.Index; i++ {
		if f, ok := o.entries[entryID{i, o.committedTerms[i]}]; ok && (f.typ == raft.LogCommand || f.typ == raft.LogConfiguration) {
			o.violateLocked("applied once", "%s applies entry %d and skipped %d", id, l.Index, i)
			return
		}
	}
	o.appliedStates[l.Index], o.applied = now, l.Index
	o.checkBeforeSwitch(l)
	switch {
	case l.Type == raft.LogConfiguration:
		o.checkVoters(n.host.w, raft.DecodeConfiguration(l.Data))
		o.config = raft.DecodeConfiguration(l.Data)
		o.logEventLocked(id, fmt.Sprintf("applies entry %d: members %v", l.Index, o.config.Servers))
	case !entry.IsControl(l.Data):
		o.checkOutcomes(id, l, outcomes, pub)
	default:
		c, _ := entry.DecodeControl(l.Data) // the machine has applied it
		o.checkControl(n, c, m)
	}
	o.packs.Manifest, o.packs.lowest, o.model.erasures = m.Manifest(), m.Lowest, m.Manifest().Erasures
	if rule, err := o.model.compareConsumers(m); err != nil {
		o.violateLocked(rule, "%s after entry %d: %v", id, l.Index, err)
	}
	if err := o.model.compareIDs(m); err != nil {
		o.violateLocked("request ids", "%s after entry %d: %v", id, l.Index, err)
	}
	if o.found == nil && m.Next != o.model.next {
		o.violateLocked("offsets", "%s ends at position %d after entry %d, %d was expected", id, m.Next, l.Index, o.model.next)
	}
	if err := o.model.comparePartitions(m); err != nil && m.HasTopics() {
		o.violateLocked("topics", "%s after entry %d: %v", id, l.Index, err)
	}
	o.checkOpenRecords(m)
	o.checkFloors(m)
	o.traceDeletions()
	o.checkNoPlanRefused(n)
}

// checkControl gives the model the control entry that m has just applied; mu is held.
func (o *oracle) checkControl(n *simNode, c entry.Control, m *machine.Machine) {
	o.traceControl(n, c)
	o.model.control(o.applied, o.cutStamps.withoutStale(c, o.model))
	o.cutStamps = cutStampsOf(m)
	o.traceDeletions()
	switch {
	case c.Swap != nil:
		o.checkSwap(n, c.Swap, m)
	case c.Jump != nil:
		o.counts.Jumps++
	case c.Consumer != nil, c.Topic != nil, c.Keep != nil, c.Erase != nil:
		if c.Keep != nil && c.Keep.Op == entry.SetFull {
			o.counts.FullTopics++
		}
		if c.Keep != nil {
			o.followExpiry(c.Keep, m)
		}
	case n.host.w.opt.packs:
		o.checkLimits()
	}
}

// checkOutcomes compares the decisions about an entry with the model's, and takes
// note of the records; mu is held.
func (o *oracle) checkOutcomes(id string, l *raft.Log, outcomes []machine.Outcome, pub []commitlog.Applied) {
	i := 0
	err := entry.Batches(l.Data, func(h *entry.Batch) {
		if h.Call != nil {
			pub = o.checkCall(id, h.Call, outcomes[i].Call, pub)
			i++
			return
		}
		position := o.model.next
		want := o.model.decide(l.Index, h)
		o.traceBatch(id, h, position, want)
		if i < len(outcomes) {
			o.checkConditions(h.Parts, outcomes[i].Parts, want.Parts)
			o.checkPartitionVerdicts(h.Parts, outcomes[i].Parts, want.Parts)
		}
		if i >= len(outcomes) || !reflect.DeepEqual(outcomes[i], want) {
			o.violateLocked("once", "%s decides %+v about batch %d of entry %d, producer %x, sequence %d; want %+v",
				id, outcomes, i, l.Index, h.Producer[:2], h.FirstSeq, want)
		}
		i++
		if want.Verdict != machine.Accepted {
			o.counts.Refused++
			return
		}
		o.countVerdicts(h, want.Parts)
		for _, a := range o.model.appends {
			records := texts(a.records)
			if len(pub) == 0 || pub[0].FirstOffset != uint64(len(o.content)) || int(pub[0].Count) != len(records) || pub[0].Index != l.Index {
				o.violateLocked("offsets", "%s publishes %+v for %d records at position %d", id, pub, len(records), len(o.content))
				return
			}
			o.checkNoRedrive(a)
			o.checkFrame(id, l.Data, pub[0], a)
			pub = pub[1:]
			for _, msg := range records {
				if a.first == nil {
					o.addCopiedTombstone(a.topic, l.Index, msg)
					continue
				}
				// Neither a request id nor Kafka's sequence counts for a later topic of the same name.
				isKnownByTopic := a.first.Key != record.Key{} || a.first.Kafka != nil
				if isKnownByTopic && o.positions[msg] < uint64(a.topic.whole.createdAt) {
					delete(o.positions, msg)
				}
				// A redriven job may die again. And the token of a deleted record also counts after a rewind.
				if done := a.first.Done; done != nil && !strings.HasPrefix(msg, fmt.Sprintf("output %x/", done.Epoch)) {
					delete(o.positions, msg)
				}
				o.addRecord(id, h, a.first.Key, l.Index, msg)
			}
		}
	})
	if err != nil || len(pub) > 0 {
		o.violateLocked("offsets", "%s: entry %d: %v, and %d batches too many", id, l.Index, err, len(pub))
	}
}

// addRecord notes a record at the next position; mu is held. A record may appear twice only if its producer or key was
// forgotten in between, or if its anonymous producer did not learn the outcome.
func (o *oracle) addRecord(id string, h *entry.Batch, key record.Key, index uint64, msg string) {
	if off, ok := o.positions[msg]; ok {
		since := o.entryIndexes[off]
		forgotten := o.model.evictedProducers[h.Producer] > since || key != record.Key{} && o.model.forgottenIDs[key] >= since
		if !forgotten && o.unknown[msg] == 0 {
			o.violateLocked("once", "%s appends %.20q at position %d, entry %d, it is at %d already, entry %d; producer %x forgotten at %d, key %x at %d", id, msg, len(o.content), index, off, since,
				h.Producer[8:], o.model.evictedProducers[h.Producer], key, o.model.forgottenIDs[key])
		}
		if o.unknown[msg] > 0 {
			o.unknown[msg]--
		}
	}
	o.positions[msg] = uint64(len(o.content))
	o.content = append(o.content, msg)
	o.entryIndexes = append(o.entryIndexes, index)
}

// checkAck checks the result that a producer got. The parameter since is what o.nextAcked() returned when the producer
// first sent the batch.
func (o *oracle) checkAck(n *simNode, res replica.Result, msgs []string, since uint64) {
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
		o.violateLocked("real time", "%s gives offset %d to a batch sent after %d was acknowledged", id, res.FirstOffset, since)
	}
	if int(res.Count) != len(msgs) {
		o.violateLocked("acknowledged", "%s acknowledges %d records of %d", id, res.Count, len(msgs))
	}
	for i, msg := range msgs {
		off := uint64(res.FirstOffset) + uint64(i)
		switch defaultRecords := o.model.topics[0].records; {
		case off >= uint64(len(defaultRecords)):
			o.violateLocked("acknowledged", "%s acknowledges %q at offset %d, and no node has applied it", id, msg, off)
		case defaultRecords[off].text != msg || defaultRecords[off].position >= res.Position:
			o.violateLocked("acknowledged", "%s acknowledges %q at offset %d, where %q is", id, msg, off, defaultRecords[off].text)
		}
		o.acked = max(o.acked, off+1)
	}
}

// nextAcked returns the lowest offset that a batch sent from now on may get.
func (o *oracle) nextAcked() uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.acked
}

// noteUnknownOutcome notes that a producer without sequences did not learn an outcome.
func (o *oracle) noteUnknownOutcome(msg string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.unknown[msg]++
}

// hasEvicted reports whether the model has forgotten a producer.
func (o *oracle) hasEvicted(id [16]byte) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.model.evictedProducers[id] > 0
}

// checkRead checks the records that a reader got from a node.
func (o *oracle) checkRead(n *simNode, batches []commitlog.RecordBatch, next uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	id := n.id
	if !n.alive.Load() {
		return
	}
	o.counts.Reads++
	if next > uint64(len(o.content)) {
		o.violateLocked("committed only", "%s shows positions up to %d, only %d are committed", id, next, len(o.content))
		return
	}
	for _, b := range batches {
		got := texts(b.Records)
		if len(got) != int(b.Count) {
			o.violateLocked("committed only", "%s reads %d records of %d at %d", id, len(got), b.Count, b.FirstOffset)
			return
		}
		for i, msg := range got {
			off := b.FirstOffset + uint64(i)
			if off >= uint64(len(o.content)) || o.content[off] != msg {
				o.violateLocked("committed only", "%s reads %q at position %d, where another record is committed", id, msg, off)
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

// checkReady checks that a node that reports ready has the records that were committed when it started.
func (o *oracle) checkReady(n *simNode, next uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !n.alive.Load() {
		return
	}
	o.logEventLocked(n.id, "is ready, showing .. of .. committed when it started", next, n.committedAtStart)
	if next < n.committedAtStart {
		o.violateLocked("ready means caught up", "%s is ready with %d records, and %d were committed when it started", n.id, next, n.committedAtStart)
	}
}

// checkStopped checks that a node that stopped by itself had a reason to.
func (o *oracle) checkStopped(n *simNode, err error) {
	if err == nil || !n.alive.Load() {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.counts.Ends++
	o.logEventLocked(n.id, "stops: "+err.Error())
	switch {
	case errors.Is(err, replica.ErrRaftStopped):
		if !n.host.leaving.Load() {
			o.violateLocked("stops", "%s: %v", n.id, err)
		}
	case !n.faulty.Load():
		o.violateLocked("stops", "%s: %v", n.id, err)
	}
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)
