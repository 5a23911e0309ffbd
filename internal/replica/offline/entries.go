package offline

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// Entry is a decoded entry of a stopped node. The data that it points to is valid only until the callback
// that received it returns.
type Entry struct {
	*commitlog.Frame
	What    string           // "data", "control", "configuration", "no-op", …
	Control string           // the description of a control entry
	Servers []raftstore.Peer // the members of a configuration
	Batches []Batch          // the batches of a data entry, except batches of marks
	Marks   []Mark           // the marks of a data entry, both from batches of marks and from parts
	Calls   []Call
	Err     error // why it could not be decoded or decided; nil on success

	control   entry.Control
	isRefused bool // the state machine has refused the whole control entry
	accepted  []commitlog.Applied
}

// Mark is a mark in an entry. A mark that belongs to a part has the part's verdict.
type Mark struct {
	record.Mark
	Verdict string
}

// Batch is a batch in an entry. It appears once for each piece of each part, with the piece's count and first sequence number.
type Batch struct {
	entry.Batch
	Key         record.Key    // the part's request id
	Records     []byte        // points into the entry's data, unless that has them compressed
	Verdict     string        // "accepted", "duplicate", …; "unknown" where entries before it are missing
	FirstOffset record.Offset // in its topic, of an accepted batch or of the one that a duplicate repeats

	Topic    string          // empty if the leader refused the part
	Part     *record.Part    // never nil
	TopicID  uint64          // set only if the batch was accepted
	Position record.Position // set only if the batch was accepted

	part, piece int // the index of the part in its batch, and of the piece in its part
}

// Verdicts of a Batch.
const (
	VerdictAccepted = "accepted"
	VerdictUnknown  = "unknown" // the batch's entry follows missing ones
)

// Entries passes entries to the callback, in order. startAt is an entry index, or a position if byPosition is set.
// Entries begins after the newest checkpoint before that point, or at the start of the log if there is no such
// checkpoint. It judges every batch again, as the state machine did. It adds any corruption to Findings, and stops if the
// callback returns an error.
func (o *Node) Entries(startAt uint64, byPosition bool, each func(*Entry) error) error {
	r, err := o.replayerBefore(startAt, byPosition)
	if err != nil {
		return err
	}
	return o.replay(r, each)
}

// replay passes every entry that r has not seen to the callback.
func (o *Node) replay(r *replayer, each func(*Entry) error) error {
	return o.Store.Log.Frames(r.lastIndex+1, func(f *commitlog.Frame) error {
		if f.Index <= r.lastIndex {
			return nil
		}
		return each(r.entry(f))
	})
}

// replayer judges consecutive entries.
type replayer struct {
	m         *machine.Machine // nil if the state is unknown
	lastIndex uint64           // the entry seen last
	failed    bool             // the machine failed in the middle of an entry
}

// replayerBefore returns a replayer that begins at the newest checkpoint before the given entry index (or position, if
// byPosition is set). Without such a checkpoint it begins at the start of the log.
func (o *Node) replayerBefore(from uint64, byPosition bool) (*replayer, error) {
	all := o.Store.Checkpoints
	for i := len(all) - 1; i >= 0; i-- {
		c := &all[i]
		isBefore := c.Index < from
		if byPosition {
			isBefore = c.Next <= record.Position(from)
		}
		// A checkpoint before the log's start lacks the entries that lead from it to the log.
		if c.Damage != "" || c.Index < o.Store.Log.Start.Index || !isBefore {
			continue
		}
		m, err := o.machineAt(c)
		return &replayer{m: m, lastIndex: c.Index}, err
	}
	r := &replayer{lastIndex: o.Store.Log.Start.Index}
	if r.lastIndex == 0 {
		r.m = machine.New()
	} else if c := o.Store.Base(); c != nil {
		var err error
		r.m, err = o.machineAt(c)
		if err != nil {
			return nil, err
		}
	}
	return r, nil
}

func (o *Node) machineAt(c *raftstore.CheckpointInfo) (m *machine.Machine, err error) {
	err = o.Store.ReadState(c, func(state io.Reader) (err error) {
		m, err = machine.Read(state)
		return err
	})
	return m, err
}

// entry decodes an entry, and judges it if the replayer has seen all earlier entries.
func (r *replayer) entry(f *commitlog.Frame) *Entry {
	e := &Entry{Frame: f}
	// Verdicts depend on all earlier entries. After a gap, the machine could accept a duplicate, or assign wrong offsets.
	if f.Index != r.lastIndex+1 || f.Damaged {
		r.m = nil
	}
	r.lastIndex = f.Index
	typ := raft.LogType(f.Type)
	switch {
	case f.Damaged:
		e.What = "damaged"
		return e
	case typ == raft.LogNoop:
		e.What = "no-op"
	case typ == raft.LogConfiguration:
		e.What = "configuration"
		c, err := raftstore.DecodeConfiguration(f.Data)
		e.Err = err
		e.Servers = raftstore.PeersOf(c)
	case typ != raft.LogCommand:
		e.What = fmt.Sprintf("type %d", f.Type)
	case entry.IsControl(f.Data):
		e.What = "control"
		var c entry.Control
		c, e.Err = entry.DecodeControl(f.Data)
		if e.Err == nil {
			e.Control = c.String()
			e.control = c
		}
	default:
		e.What = "data"
		e.Err = entry.Batches(f.Data, e.add)
	}
	r.decide(e, typ)
	if e.Err != nil {
		r.m = nil
	}
	return e
}

// Call is a call about a Kafka transaction.
type Call struct {
	Text    string
	Verdict string

	outcomePos uint32
}

// add appends the parts and marks of the batch h.
func (e *Entry) add(h *entry.Batch) {
	if h.Call != nil {
		e.Calls = append(e.Calls, Call{Text: h.Call.String(), Verdict: VerdictUnknown, outcomePos: h.OutcomePos()})
	}
	for _, m := range h.Marks {
		e.Marks = append(e.Marks, Mark{m, VerdictUnknown})
	}
	if c := h.Offsets; c != nil {
		for _, o := range c.Offsets {
			m := record.Mark{Consumer: record.Consumer{Topic: o.Topic, Name: c.Group}, Offset: record.Offset(max(o.Offset, 0))}
			e.Marks = append(e.Marks, Mark{m, VerdictUnknown})
		}
	}
	b := Batch{Batch: *h, Verdict: VerdictUnknown}
	// The decoder reuses both slices.
	b.Parts = slices.Clone(h.Parts)
	b.PartPos = nil
	for i := range b.Parts {
		b.part = i
		b.piece = 0
		for _, p := range b.Parts[i].Pieces {
			b.Part = &p
			b.Topic = p.Topic
			b.Count = p.Count
			b.Key = p.Key
			b.Records = p.Records
			e.Batches = append(e.Batches, b)
			b.FirstSeq += uint64(p.Count)
			b.piece++
			if p.Done != nil {
				e.Marks = append(e.Marks, Mark{*p.Done, VerdictUnknown})
			}
		}
	}
	for _, echo := range h.Echoes {
		b.part = int(echo.Part)
		b.piece = record.MaxPartitions // it follows all pieces
		b.Part = h.PartOf(&echo)
		b.Topic = b.Part.Topic
		b.Count = 1
		b.Key = record.Key{}
		b.Records = echo.Records
		e.Batches = append(e.Batches, b)
	}
}

// decide applies the entry to the state machine and fills in its verdicts.
func (r *replayer) decide(e *Entry, typ raft.LogType) {
	if r.m == nil || e.Err != nil || !raftstore.IsForMachine(typ) {
		return
	}
	var result machine.Result
	_, e.Err = r.m.Apply(e.Index, e.Term, typ == raft.LogConfiguration, e.Data, &result)
	r.failed = e.Err != nil
	if r.failed {
		return
	}
	e.accepted = result.Accepted
	e.isRefused = result.Change != machine.Accepted && result.Change != machine.TooManyJobs
	batches := e.Batches
	marks := e.Marks
	accepted := result.Accepted
	calls := e.Calls
	for _, outcome := range result.Outcomes {
		if outcome.HasCall {
			calls[0].Verdict = outcome.Call.Verdict.String()
			if len(accepted) > 0 && accepted[0].Pos == calls[0].outcomePos {
				accepted = accepted[1:]
			}
			calls = calls[1:]
			continue
		}
		for _, v := range outcome.Marks {
			marks[0].Verdict = v.String()
			marks = marks[1:]
		}
		if outcome.Marks != nil {
			continue
		}
		n := 1
		for n < len(batches) && batches[n].part+batches[n].piece > 0 {
			n++
		}
		for i := range n {
			b := &batches[i]
			out := machine.PartOutcome{Verdict: outcome.Verdict}
			if outcome.Parts != nil {
				out = outcome.Parts[b.part]
			}
			b.Verdict = out.Verdict.String()
			if b.Part.Done != nil {
				marks[0].Verdict = b.Verdict
				marks = marks[1:]
			}
			if out.Verdict == machine.Accepted || out.Verdict == machine.Duplicate {
				b.FirstOffset = out.Offset
				if out.Spread != nil && b.piece < len(out.Spread.Offsets) {
					b.FirstOffset = out.Spread.Offsets[b.piece]
				}
			}
			if out.Verdict == machine.Accepted {
				b.TopicID = cmp.Or(accepted[0].Link.Topic, record.DefaultTopicID)
				b.Position = record.Position(accepted[0].FirstOffset)
				if out.Spread != nil { // an echo has no outcome of its own
					b.FirstOffset = record.Offset(accepted[0].Link.Offset)
				}
				accepted = accepted[1:]
			}
		}
		batches = batches[n:]
	}
}
