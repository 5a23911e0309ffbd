// Package machine is the state machine that every node feeds with the same entries, in the same
// order. It decides whether a batch of records is new, and gives it offsets:
//
//	m := machine.New()
//	var result machine.Result
//	fresh, err := m.Apply(index, term, false, data, &result)
//
// Equal entries in equal order leave equal machines, on every node and in every version. So the
// package does no I/O, reads no clock, and forgets producers and request ids only by the entries of
// the log (I2 in replica's DESIGN.md).
//
// The rules of formats 1 and 2 remain only to replay old entries and to follow an older leader. They must give the same
// verdicts, fingerprints and checkpoints as ever, bit for bit. The files legacy*.go have them, apart from single branches.
// Two of these files also serve released programs in format 3: legacy.go and legacyprogress.go.
package machine

import (
	"cmp"
	"hash/crc32"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// Machine is the state after the entry at index Applied. New and Read create it, and only Apply changes its
// fields.
type Machine struct {
	Cluster string          // uuid; "" until the first control entry
	Applied uint64          // index of the last entry applied
	term    uint64          // its term
	Next    record.Position // the position of the next record
	Lowest  record.Position // no topic keeps a record below it
	Bytes   uint64          // payload bytes applied since the beginning of the log
	Hash    uint64          // over index, term and CRC of every entry applied

	producers *producers
	recent    *recentIDs
	topics    *topics // nil until they are enabled

	kafkaProducers *kafkaProducers // empty before format 4

	rowsChanged int // by the current entry; see rowBudget
	written     entryKeys
	isCopyCut   bool // the current entry has had a copied batch that was refused; from format 6 on
}

// New returns the machine before the first entry.
func New() *Machine {
	return &Machine{producers: newProducers(maxProducers), recent: newRecentIDs(maxRecentIDs), kafkaProducers: newKafkaProducers()}
}

// NewAt returns the machine of a log that begins after the entry at index, and whose first record gets the given
// position.
func NewAt(cluster string, index, term uint64, first record.Position) *Machine {
	m := New()
	m.Cluster = cluster
	m.Applied = index
	m.term = term
	m.Next = first
	m.Lowest = first
	return m
}

// LimitTables sets how many producers and request ids the machine remembers, so that a short simulation fills both
// tables. Verdicts depend on the sizes, so all machines of a cluster need the same ones.
func (m *Machine) LimitTables(producers, requestIDs int) {
	m.producers.max = producers
	m.recent.max = requestIDs
}

// Result collects the effects of applied entries. Apply appends to both slices.
type Result struct {
	Outcomes []Outcome           // the outcome of each batch, in order
	Accepted []commitlog.Applied // the batches and parts that were accepted
	Change   Verdict             // the verdict on the last control entry
	// Touched gets the names of the cursors and queues that may have changed, unless it is nil.
	Touched map[record.Consumer]struct{}
	// TouchedGroups is Touched for Kafka's groups.
	TouchedGroups map[string]struct{}
	// TouchedTopics gets the ids of the partitions that have changed although no entry names them.
	TouchedTopics []uint64

	parts []PartOutcome // its free capacity serves the next outcomes
}

// newParts returns n zero outcomes. It allocates for many batches at once, and never reuses memory.
func (r *Result) newParts(n int) []PartOutcome {
	if cap(r.parts)-len(r.parts) < n {
		r.parts = make([]PartOutcome, 0, max(n, min(2*cap(r.parts), 256)))
	}
	from := len(r.parts)
	r.parts = r.parts[:from+n]
	// Without the clip, an append to these outcomes would overwrite the next batch's.
	return slices.Clip(r.parts[from:])
}

// wholeOutcome returns the outcome of a batch with one part.
func (r *Result) wholeOutcome(b *entry.Batch, v Verdict, part PartOutcome) Outcome {
	o := Outcome{Verdict: v, Count: b.Count, Parts: r.newParts(1)}
	o.Parts[0] = part
	return o
}

func (r *Result) touch(c *Consumer) {
	if r.Touched != nil {
		r.Touched[c.Consumer] = struct{}{}
	}
}

// Apply gives the machine the next committed entry: the data of a command, or if config is true
// a configuration of Raft, which changes no offset. It returns false, and changes nothing, if the
// entry was applied before (I3). After an error the machine must not be used.
func (m *Machine) Apply(index, term uint64, config bool, data []byte, result *Result) (fresh bool, err error) {
	if index <= m.Applied {
		// A second application would give the entry's records new offsets, on this node only.
		return false, nil
	}
	m.noteTerm(term)
	m.Applied = index
	m.term = term
	m.rowsChanged = 0
	m.Bytes += uint64(len(data))
	// The hash moves before the entry takes effect, since the entry's new epochs come from it (D4).
	m.Hash = mix(mix(mix(m.Hash, index), term), uint64(crc32.Checksum(data, castagnoli)))
	switch {
	case config:
	case entry.IsControl(data):
		result.Change, err = m.applyControl(data, result)
	default:
		m.noteChange()
		err = m.applyBatches(index, data, result)
	}
	if err != nil {
		return true, entry.WrapError(index, term, err)
	}
	if m.topics != nil {
		m.topics.noteQueues(result)
	}
	return true, nil
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// mix returns one round of splitmix64 over h and v.
func mix(h, v uint64) uint64 {
	h = h*0x9e3779b97f4a7c15 + v + 0x9e3779b97f4a7c15
	h ^= h >> 30
	h *= 0xbf58476d1ce4e5b9
	h ^= h >> 27
	h *= 0x94d049bb133111eb
	return h ^ h>>31
}

// applyBatches carries out the data entry at index.
func (m *Machine) applyBatches(index uint64, data []byte, result *Result) error {
	var failed error
	err := entry.BatchesAsStored(data, func(b *entry.Batch) {
		if err := m.checkBatchFormat(b); err != nil {
			failed = err
			return
		}
		if err := m.decodeNeeded(b); err != nil {
			failed = err
			return
		}
		var o Outcome
		switch {
		case b.Legacy:
			o = m.decideLegacy(b, index, result)
		case b.Marks != nil:
			o = m.decideMarks(b.Marks, result)
		case b.Offsets != nil:
			o = m.decideCommit(b.Offsets, result)
		case b.Call != nil:
			o = m.decideCall(b, result)
		case b.Copied:
			o = m.decideCopy(b, index, result)
		default:
			o = m.decideParts(b, index, result)
		}
		result.Outcomes = append(result.Outcomes, o)
	})
	// No checkpoint has these writes. If they outlived the entry, a restored node would judge conditions differently (I2).
	m.written = entryKeys{}
	m.isCopyCut = false
	return cmp.Or(err, failed)
}

// applyControl carries out a control entry and returns the verdict on it. An announcement changes nothing.
func (m *Machine) applyControl(data []byte, result *Result) (Verdict, error) {
	c, err := entry.DecodeControl(data)
	if err == nil {
		err = m.checkControlFormat(&c)
	}
	if err != nil {
		return Accepted, err
	}
	return m.carryOut(&c, result)
}

// carryOut is applyControl for a decoded entry that the cluster's format has.
func (m *Machine) carryOut(c *entry.Control, result *Result) (_ Verdict, err error) {
	if c.IsChange() {
		m.noteChange()
	}
	switch {
	case c.Former != "" && (m.Cluster == c.Former || m.Cluster == ""):
		m.Cluster = c.Cluster // a rebuilt cluster is a different cluster
		m.renewEpochs(result)
		m.renewGroups(result)
		m.forgetTransactions()
	case c.Cluster != "" && m.Cluster == "":
		m.Cluster = c.Cluster
	case c.Cluster != "" && m.Cluster != c.Cluster:
		// The entry comes from another cluster's log. Going on would mix two histories (I19).
		err = &identity.MismatchError{Bound: m.Cluster, Got: c.Cluster}
	case c.Limits != nil:
		m.adoptErasures(c.SwitchedAt)
		m.setLimits(c.Format, *c.Limits, result)
	case c.Bucket != nil:
		return m.setBucket(*c.Bucket), nil
	case c.Swap != nil:
		return m.swap(c.Swap), nil
	case c.Erase != nil:
		return m.erase(c.Erase, result), nil
	case c.Keep != nil:
		return m.keep(c.Keep, result), nil
	case c.KeptNulls != nil:
		return m.keepImportedNulls(c.KeptNulls), nil
	case c.Jump != nil:
		return m.jump(c.Jump, result), nil
	case c.Tick != nil:
		m.advanceTime(c.Tick)
	case c.Topic != nil:
		return m.changeTopic(c.Topic, result), nil
	case c.Consumer != nil:
		v := m.changeConsumer(c.Consumer, result)
		if v == Accepted && c.Consumer.Op != entry.TakeOver {
			m.topics.Changes++
		}
		return v, nil
	case c.Mirror != nil:
		v := m.changeMirror(c.Mirror, result)
		isOneTopic := c.Mirror.Restore.IsSet && m.Format() >= entry.Format6 // see renewRestoredGroups
		if v == Accepted && c.Mirror.Op == entry.Promote && !isOneTopic {
			m.forgetGroupTimes(result)
		}
		return v, nil
	case c.Group != nil:
		return m.changeGroup(c.Group, result), nil
	case c.GroupDeletion != nil:
		return m.topics.deleteGroup(c.GroupDeletion, result), nil
	case c.Cuts != nil:
		m.cut(c.Cuts, c.Checked)
	case c.Floors != nil:
		m.raiseFloors(c.Floors...)
	case c.Cluster == "" && c.Announced == nil:
		m.raiseFloors(entry.Floor{Position: c.Lowest})
	}
	return Accepted, err
}

// Term returns the term of the last applied entry.
func (m *Machine) Term() uint64 { return m.term }

// Producers returns how many producers the machine remembers.
func (m *Machine) Producers() int { return len(m.producers.byID) }
