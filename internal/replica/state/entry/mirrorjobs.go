package entry

import (
	"errors"
	"fmt"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/wire/record"
)

// Format 3 adds a layout for the ops from Sync on, and for bindings that format 2 cannot store:
//
//	mirror  type 9 | op u8 | the message of MirrorChange.fields
//
// It also lets a copied batch hold the index of its entry in the source as its first sequence. The part of such a batch has
// the done of its group. The batch's creator is then the id of the done's topic in the source, and the done's epoch is the
// id of its queue's Run. A hole has an index only if compaction has made it.
const (
	// MaxCopiedConsumers and MaxCopiedPages bound a Sync. The latter keeps it within M1, since a page replaces one block.
	MaxCopiedConsumers = 2000
	MaxCopiedPages     = 64

	// opAsRow is added to an op of format 2 in this layout.
	opAsRow = 0x80
)

// Run is a queue generation: the life of a queue since it was created or rewound. Unlike its epoch, it is the same in
// the queue's copies. It is zero for a queue from format 2.
type Run struct {
	ID    uint64
	First record.Offset // the jobs below it were finished from the beginning
}

// Fields is the stored form of a queue generation.
func (r *Run) Fields(c *row.Codec) {
	row.Int(c, 1, &r.ID)
	row.Int(c, 2, &r.First)
}

// Replaces reports whether r is known to be another generation than old.
func (r *Run) Replaces(old Run) bool { return r.ID != old.ID && r.ID != 0 && old.ID != 0 }

// CopiedJobs is what format 3 adds to a CopiedConsumer that is a queue.
type CopiedJobs struct {
	Run       Run
	Sum       uint64 // the total of its jobs.Sums
	MayRepeat bool   // it is itself a copy, and has missed a done
	Pages     []jobs.Page
}

func (k *CopiedConsumer) fields(c *row.Codec) {
	k.RowFields(c)
	row.Int(c, 10, &k.SourceID)
	c.Bool(11, &k.Remove)
	row.Message(c, 12, &k.Run, (*Run).Fields)
	row.Int(c, 13, &k.Sum)
	c.Bool(14, &k.MayRepeat)
	row.List(c, 15, &k.Pages, MaxCopiedPages, (*jobs.Page).Fields)
}

// Encode returns k as a Sync holds it.
func (k *CopiedConsumer) Encode() []byte { return row.Append(nil, k, (*CopiedConsumer).fields) }

// DecodeCopiedConsumer reads and checks the result of Encode.
func DecodeCopiedConsumer(b []byte) (k CopiedConsumer, _ error) {
	err := row.Read(b, &k, (*CopiedConsumer).fields)
	return k, errors.Join(err, k.check())
}

func (k *CopiedConsumer) check() error {
	for i := range k.Pages {
		if p := &k.Pages[i]; !k.Queue || p.To > k.Next || p.Check() != nil {
			return ErrMalformed
		}
	}
	if k.Run.First > k.Next || len(k.Pages) > MaxCopiedPages {
		return ErrMalformed
	}
	return k.Check()
}

// NeedsTables reports whether only format 3 has such a change.
func (c *MirrorChange) NeedsTables() bool {
	return c.Op >= Sync || c.Restore.IsSet || c.gapFormat() != 0 || slices.ContainsFunc(c.Bindings, func(b Binding) bool {
		hasKeys := b.Keys != SourceKeys{} || b.Tombstones != SourceTombstones{}
		hasQueues := b.AwaitsQueues || b.DeletedQueues != ""
		return b.Lowest != 0 || b.AgeRaises != nil || hasQueues || b.KafkaSettings != "" || hasKeys || b.Config != LegacyTopicConfig(b.Config)
	})
}

func (b *Binding) fields(c *row.Codec) {
	c.String(1, &b.Name)
	row.Int(c, 2, &b.SourceID)
	row.Int(c, 3, &b.TargetID)
	row.Int(c, 4, &b.First)
	row.Int(c, 5, &b.Seen)
	row.Message(c, 6, &b.Config, TopicConfigFields)
	row.Int(c, 7, &b.Lowest)
	row.Int(c, 8, &b.Floor.Position)
	row.Int(c, 9, &b.Floor.Offset)
	row.Int(c, 10, &b.Keys.Clean)
	row.Int(c, 11, &b.Keys.Horizon)
	row.Int(c, 12, &b.Keys.Through)
	row.Int(c, 13, &b.AppendOnlyFrom)
	c.String(14, (*string)(&b.KafkaSettings))
	row.Int(c, 15, &b.Keys.DoubtfulBefore)
	row.Int(c, 16, &b.Tombstones.NullsEnd)
	row.Int(c, 17, &b.Tombstones.MinHorizon)
	row.Int(c, 18, &b.Tombstones.ErasedEnd)
	row.Int(c, 19, &b.Keys.RevivedBefore)
	c.String(40, (*string)(&b.DeletedQueues))
	row.Int(c, 20, &b.Tombstones.KeptNullsEnd)
	c.Bool(30, &b.AwaitsQueues)
	row.List(c, 50, &b.Gaps, MaxGaps, GapFields)
	row.Optional(c, 60, &b.AgeRaises, (*AgeRaises).Fields)
}

func (c *MirrorChange) fields(codec *row.Codec) {
	codec.String(1, &c.Peer)
	row.Int(codec, 2, &c.Version)
	row.List(codec, 3, &c.Consumers, MaxCopiedConsumers, (*CopiedConsumer).fields)
	row.List(codec, 4, &c.Bindings, MaxCopiedConsumers, (*Binding).fields)
	row.Message(codec, 5, &c.Restore, (*RestoreChange).fields)
	if c.Op < Bind { // the changes of a link
		row.Int(codec, 6, &c.NextID)
		row.List(codec, 7, &c.Patterns, MaxPatterns, func(p *string, c *row.Codec) { c.String(1, p) })
		row.Int(codec, 8, &c.JumpTo)
	}
}

func decodeMirrorRow(op MirrorOp, body []byte) (Control, error) {
	c := &MirrorChange{Op: op &^ opAsRow}
	if op > LastMirrorOp && (op < Follow|opAsRow || op > SkipGap|opAsRow) {
		return Control{}, &unknownKindError{fmt.Sprintf("change %d of a mirror", op)}
	}
	if err := row.Read(body, c, (*MirrorChange).fields); err != nil || !c.NeedsTables() || c.Check() != nil {
		return Control{}, fmt.Errorf("%w: change of a mirror", ErrMalformed)
	}
	return Control{Mirror: c}, nil
}

// SourceIndex returns the index of a copied batch's entry in the source. It is 0 if the mirror carries no dones.
func (b *Batch) SourceIndex() uint64 { return b.FirstSeq }

// InputID returns the id that the topic of a copied batch's done has in the source, or 0 if the source has deleted it.
func (b *Batch) InputID() uint64 { return b.Creator }

// IsOutcome reports whether a mark finishes or buries its record. Only such a done travels with a copied batch.
func IsOutcome(m *record.Mark) bool {
	return m.Action == record.Done || m.Action == record.GiveUp || m.Action == record.Bury
}

// EncodeDone returns a mark as a part holds it.
func EncodeDone(m *record.Mark) []byte { return appendMark(nil, m, nil) }

// DoneForFormat5 converts an encoded done and its input id for a target that knows no topic tokens. Such a target could move only
// one partition of the cursor. With the input id 0 it moves none, and notes that it has missed a done.
func DoneForFormat5(encoded []byte, inputID uint64) ([]byte, uint64) {
	done, err := DecodeDone(encoded)
	if err != nil || done.Through == 0 {
		return encoded, inputID
	}
	done.Through = 0
	done.Others = ""
	return EncodeDone(done), 0
}

// DecodeDone reads the result of EncodeDone, or returns a *record.InvalidError.
func DecodeDone(b []byte) (*record.Mark, error) {
	f := Fields{Rest: b}
	m := f.mark(nil)
	if !f.IsDone() || !IsOutcome(&m) {
		return nil, &record.InvalidError{Field: "done", Why: "this version of logd cannot read it"}
	}
	return &m, CheckMarks(m)
}
