package entry

import (
	"cmp"
	"encoding/binary"
	"fmt"

	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/wire/record"
)

// From format 4 on, a batch with flagMarks may have one commit of a Kafka group in place of its marks:
//
//	commit  3 | the message of GroupCommit.fields
const (
	groupCommitMark = 3

	// These bound the encodings, without their texts.
	commitFixedBytes = 64
	offsetFixedBytes = 40
)

// Committed is what a cursor keeps of the commits of the Kafka group with its name.
type Committed struct {
	IsCreator bool // the group has created the cursor, or a native rewind has added it to the group's other cursors
	IsLast    bool // the group has moved it last; otherwise the fields below are zero
	// Outside is the committed offset if that was negative or beyond the topic's end, and otherwise 0.
	Outside  int64
	Metadata string
}

func (k *Committed) fields(c *row.Codec) {
	c.Bool(1, &k.IsCreator)
	c.Bool(2, &k.IsLast)
	row.Int(c, 3, &k.Outside)
	c.String(4, &k.Metadata)
}

// Encode returns k as a mirror's description has it.
func (k Committed) Encode() []byte { return row.Append(nil, &k, (*Committed).fields) }

// DecodeCommitted reads the result of Encode.
func DecodeCommitted(b []byte) (k Committed, _ error) {
	err := row.Read(b, &k, (*Committed).fields)
	return k, err
}

// IsZero reports whether the cursor has no trace of a group.
func (k Committed) IsZero() bool { return k == Committed{} }

// CanExpire reports whether the cursor expires with its group.
func (k Committed) CanExpire() bool { return k.IsCreator && k.IsLast }

// Moved returns what remains of k after a native call has moved the cursor.
func (k Committed) Moved() Committed { return Committed{IsCreator: k.IsCreator} }

// GroupOffset returns the offset of a cursor as Kafka's clients see it.
func (p *Progress) GroupOffset() int64 { return cmp.Or(p.Committed.Outside, int64(p.Next)) }

// GroupCommit creates or moves the cursors that have a group's name.
type GroupCommit struct {
	Group              string // from record.GroupCursor
	Generation         int64  // negative: the client is no member
	Member, InstanceID string
	Creator            uint64 // as in Batch
	Time               int64  // the leader's clock, unix ns
	Offsets            []GroupOffset
}

// GroupOffset is one partition of a GroupCommit.
type GroupOffset struct {
	Topic    string // from record.RowName
	Offset   int64
	Metadata string
	MayAdopt bool // the client may move a cursor that no group has created
	// FreeEpoch is the cursor's epoch, if the leader has found that the exclusive owner of that epoch has left.
	FreeEpoch uint64
}

func (g *GroupCommit) fields(c *row.Codec) {
	c.String(1, &g.Group)
	row.Int(c, 2, &g.Generation)
	c.String(3, &g.Member)
	c.String(4, &g.InstanceID)
	row.Int(c, 5, &g.Creator)
	row.Int(c, 6, &g.Time)
	row.List(c, 7, &g.Offsets, record.MaxCommitOffsets, func(o *GroupOffset, c *row.Codec) {
		c.String(1, &o.Topic)
		row.Int(c, 2, &o.Offset)
		c.String(3, &o.Metadata)
		c.Bool(4, &o.MayAdopt)
		row.Int(c, 5, &o.FreeEpoch)
	})
}

// Size returns an upper bound on the bytes that g takes in an entry.
func (g *GroupCommit) Size() int {
	size := commitFixedBytes + len(g.Group) + len(g.Member) + len(g.InstanceID)
	for _, o := range g.Offsets {
		size += offsetFixedBytes + len(o.Topic) + len(o.Metadata)
	}
	return size
}

// Check returns a *record.InvalidError unless nodes can apply the commit.
func (g *GroupCommit) Check() error {
	if n := len(g.Offsets); n == 0 || n > record.MaxCommitOffsets || g.Size() > MaxBatchBytes {
		return &record.InvalidError{Field: "offsets", Why: fmt.Sprintf("a commit must have 1 to %d offsets in at most %d bytes, not %d in %d",
			record.MaxCommitOffsets, MaxBatchBytes, n, g.Size())}
	}
	return record.CheckCursor(g.Group)
}

// AppendGroupCommit appends the batch of a commit that Check accepts.
func AppendGroupCommit(dst []byte, g *GroupCommit) []byte {
	dst = appendHeader(dst, &Batch{}, flagMarks, 0)
	begin := len(dst)
	dst = row.Append(append(dst, groupCommitMark), g, (*GroupCommit).fields)
	binary.LittleEndian.PutUint32(dst[begin-4:], uint32(len(dst)-begin))
	return dst
}

func (h *Batch) decodeGroupCommit(message []byte) error {
	h.Offsets = new(GroupCommit)
	if row.Read(message, h.Offsets, (*GroupCommit).fields) != nil || h.Offsets.Check() != nil {
		return fmt.Errorf("%w: commit of a group at %d", ErrMalformed, h.Pos)
	}
	return nil
}
