package entry

import (
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/wire/record"
)

// The control entry that makes partitions leave offsets out, from format 6 on.
//
//	jump  type 40 | the message of Jump.fields
const (
	controlJump = 40

	// MaxGaps is how many gaps a list may have when it is read. A partition gets one with each restore that loses records.
	MaxGaps = 1 << 16
)

// Jump appends a gap.
type Jump struct {
	// Topic names the one partition that continues at To. Without it, To is a record.JumpTarget for all but a mirror's copies.
	Topic string
	To    record.Offset // 0: the entry has only a Pause
	Pause Pause
}

// Pause is the time from a backup or a restore point to its restore, in unix ns. It does not count towards any age, or an old
// backup would lose its records as soon as they are back.
type Pause struct{ From, To int64 }

// Fields is the stored form of p.
func (p *Pause) Fields(c *row.Codec) {
	row.Int(c, 1, &p.From)
	row.Int(c, 2, &p.To)
}

func (j *Jump) fields(c *row.Codec) {
	c.String(1, &j.Topic)
	row.Int(c, 2, &j.To)
	row.Message(c, 3, &j.Pause, (*Pause).Fields)
}

func (j *Jump) String() string {
	if j.To == 0 {
		return fmt.Sprintf("leave %s before the restore out of all ages", time.Duration(j.Pause.To-j.Pause.From).Round(time.Second))
	}
	if j.Topic == "" {
		return fmt.Sprintf("continue all topics at offset %d", j.To)
	}
	return fmt.Sprintf("continue topic %s at offset %d", j.Topic, j.To)
}

// AppendGap returns the control entry of j.
func AppendGap(j Jump) []byte {
	return row.Append([]byte{kindControl, controlJump}, &j, (*Jump).fields)
}

func decodeJump(body []byte) (Control, error) {
	j := new(Jump)
	if err := row.Read(body, j, (*Jump).fields); err != nil || j.To == 0 && j.Pause == (Pause{}) || j.To > record.MaxGapEnd {
		return Control{}, fmt.Errorf("%w: control entry of type %d", ErrMalformed, controlJump)
	}
	return Control{Jump: j}, nil
}

// GapFields is the stored form of a gap.
func GapFields(g *record.Gap, c *row.Codec) {
	row.Int(c, 1, &g.From)
	row.Int(c, 2, &g.To)
}

// gapFormat returns the format that the fields about gaps need.
func (c *MirrorChange) gapFormat() int {
	hasGaps := c.JumpTo != 0 || c.Restore.IsOwn
	for i := range c.Bindings {
		hasGaps = hasGaps || c.Bindings[i].Gaps != nil
	}
	return needIf(Format6, hasGaps)
}
