package entry

import (
	"fmt"
	"iter"
	"math"

	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/wire/record"
)

// The control entry about a topic that spares jobs, from format 3 on.
//
//	keep  type 17 | the message of Keep.fields
const controlKeep = 17

// KeepOp is the kind of a Keep.
type KeepOp uint8

// The changes.
const (
	RaiseFloor KeepOp = iota + 1 // raises the floor to To; jobs pin their records below it, unless the topic's own age ends them
	SetFull                      // the topic refuses new jobs
	ClearFull                    // it accepts them again
	BeginFill                    // an import or a mirror appends pinned records and holes up to To.Offset, and then restores the queues
	EndFill                      // it has done so; from now on only jobs pin records
	NoteStart                    // from format 6 on: a Kafka client has asked where a partition begins. It names partition 0
	NoteRaises                   // from format 6 on: an import brings the raises of the partition's age
)

// Boundary lies between two records of a topic. The leader looks it up, since the state machine reads no index.
type Boundary struct {
	Position record.Position
	Offset   record.Offset // of the topic's first record from Position on
}

// Keep changes the floor or the flags of a topic that spares jobs.
type Keep struct {
	Op    KeepOp
	Topic string
	ID    uint64   // the id that the topic must have; 0: any
	From  Boundary // RaiseFloor, BeginFill: the floor that the topic must have, if it has records and no pins
	To    Boundary
	// RaiseFloor, SetFull: the configuration that the topic must have, since the decision rests on it
	Config record.TopicConfig
	// RaiseFloor, in a topic with keys and partitions
	Checked *CutCheck
	Raises  *AgeRaises // NoteRaises
}

func (k *Keep) fields(c *row.Codec) {
	row.Int(c, 1, &k.Op)
	c.String(2, &k.Topic)
	row.Int(c, 3, &k.ID)
	row.Int(c, 4, &k.From.Position)
	row.Int(c, 5, &k.From.Offset)
	row.Int(c, 6, &k.To.Position)
	row.Int(c, 7, &k.To.Offset)
	row.Message(c, 8, &k.Config, TopicConfigFields)
	row.Optional(c, 9, &k.Checked, (*CutCheck).fields)
	row.Optional(c, 10, &k.Raises, (*AgeRaises).Fields)
}

func (k *Keep) String() string {
	switch k.Op {
	case RaiseFloor:
		return fmt.Sprintf("delete the finished jobs of topic %s below offset %d", k.Topic, k.To.Offset)
	case BeginFill:
		return fmt.Sprintf("begin to fill topic %s with pinned records below offset %d", k.Topic, k.To.Offset)
	case NoteStart:
		return "note that Kafka's clients ask for the start of topic " + k.Topic
	case NoteRaises:
		return "note the raises of the age of topic " + k.Topic
	case EndFill:
		return "end the fill of topic " + k.Topic
	default:
		return fmt.Sprintf("topic %s is full: %t", k.Topic, k.Op == SetFull)
	}
}

// ChangeKeep returns the control entry of k.
func ChangeKeep(k Keep) []byte {
	return row.Append([]byte{kindControl, controlKeep}, &k, (*Keep).fields)
}

func decodeKeep(body []byte) (Control, error) {
	k := new(Keep)
	if err := row.Read(body, k, (*Keep).fields); err != nil || k.Op < RaiseFloor || k.Op > NoteRaises {
		return Control{}, fmt.Errorf("%w: control entry of type %d", ErrMalformed, controlKeep)
	}
	return Control{Keep: k}, nil
}

// IsHole reports whether the batch only takes up offsets: it has one conditional part, with a count and no records.
// CheckParts refuses that, so no client can send one.
func (h *Batch) IsHole() bool {
	if len(h.Parts) != 1 {
		return false
	}
	p := &h.Parts[0]
	if p.RecordBytes() > 0 || !p.Conditional || p.Count != h.Count {
		return false
	}
	hasOptions := p.Done != nil || p.If != nil || p.Due != 0
	isPlainGroup := !p.Joined && !p.Refused && p.Key == record.Key{}
	return isPlainGroup && !hasOptions
}

// Holes yields the parts that take up a topic's offsets [from, to). Each needs a batch of its own.
func Holes(topic string, from, to record.Offset) iter.Seq[record.Part] {
	return func(yield func(record.Part) bool) {
		for at := from; at < to; {
			n := min(to-at, math.MaxUint32)
			if !yield(record.Part{Topic: topic, Count: uint32(n), Conditional: true, Expected: at}) {
				return
			}
			at += n
		}
	}
}
