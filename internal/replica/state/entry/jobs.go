package entry

import (
	"encoding/binary"
	"fmt"

	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/wire/record"
)

// Format 3 adds a layout for the marks and the changes of consumers that format 2 cannot express:
//
//	job mark  2 | length u16 | the message of markFields; without names and epoch if the mark before it has the same
//	change    type 12 | the message of ConsumerChange.fields
const (
	jobMark            = 2
	controlConsumerRow = 12

	maxJobMarkBytes = 96 // without its texts
)

func isJobMark(m *record.Mark) bool { return m.Action > record.Skip }

func markFields(m *record.Mark, c *row.Codec) {
	c.String(1, &m.Topic)
	c.String(2, &m.Name)
	row.Int(c, 3, &m.Epoch)
	row.Int(c, 4, &m.Offset)
	row.Int(c, 5, &m.Action)
	row.Int(c, 6, &m.Attempt)
	row.Int(c, 7, &m.Term)
	row.Int(c, 8, &m.Time)
	row.Int(c, 9, &m.Key)
	row.Int(c, 10, &m.Worker)
	row.Int(c, 11, &m.Process)
	row.Int(c, 12, &m.Duration)
	c.String(13, &m.Reason)
	c.Bool(14, &m.Expired)
	row.Int(c, 15, &m.End)
	row.Int(c, 16, &m.LastTick)
}

func isSameQueue(m, previous *record.Mark) bool {
	return previous != nil && m.Consumer == previous.Consumer && m.Epoch == previous.Epoch
}

func appendJobMark(dst []byte, m record.Mark, previous *record.Mark) []byte {
	if isSameQueue(&m, previous) {
		m.Consumer = record.Consumer{}
		m.Epoch = 0
	}
	at := len(dst)
	c := row.Writer(append(dst, jobMark, 0, 0))
	markFields(&m, &c)
	dst = c.Bytes()
	binary.LittleEndian.PutUint16(dst[at+1:], uint16(len(dst)-at-3))
	return dst
}

func (f *Fields) jobMark(previous *record.Mark) record.Mark {
	m := record.Mark{Consumer: record.Consumer{Queue: true}}
	c := row.Reader(f.Take(int(binary.LittleEndian.Uint16(f.Take(3)[1:]))))
	markFields(&m, &c)
	if c.Close() != nil || !isJobMark(&m) {
		f.Short = true
	}
	if m.Topic == "" && previous != nil {
		m.Consumer = previous.Consumer
		m.Epoch = previous.Epoch
	}
	return m
}

// NeedsTables reports whether only format 3 has such a batch.
func (h *Batch) NeedsTables() bool {
	for i := range h.Marks {
		if isJobMark(&h.Marks[i]) || i >= MaxMarks {
			return true
		}
	}
	for i := range h.Parts {
		p := &h.Parts[i]
		hasJobMark := p.Done != nil && isJobMark(p.Done)
		if p.Due != 0 || p.If != nil || hasJobMark {
			return true
		}
	}
	return h.Digests != nil || h.IsHole() || h.Copied && h.SourceIndex() != 0
}

// NeedsTables reports whether only format 3 has such a change.
func (c *ConsumerChange) NeedsTables() bool {
	return c.HasCursorFields() || c.needsJobs() || c.IsWhole || c.IsByReader
}

// HasCursorFields reports whether p has a field of cursors that only RowFields stores.
func (p *Progress) HasCursorFields() bool { return p.Clean != 0 || !p.Committed.IsZero() }

func (c *ConsumerChange) needsJobs() bool {
	isNewOp := c.Op > Remove || c.Queue && c.Op == Rewind
	hasNewSettings := c.Fields&^LegacyQueueFields != 0 || !IsLegacyQueueConfig(c.QueueConfig)
	return isNewOp || hasNewSettings || c.FirstLetter != 0
}

// RowFields is the stored form of progress in format 3. It lacks Open: jobs travel in pages.
func (p *Progress) RowFields(c *row.Codec) {
	c.String(1, &p.Topic)
	c.String(2, &p.Name)
	c.Bool(3, &p.Queue)
	row.Int(c, 4, &p.Next)
	row.Message(c, 5, &p.QueueConfig, QueueConfigFields)
	row.Int(c, 6, &p.Dead)
	row.Int(c, 7, &p.Skipped)
	row.Int(c, 8, &p.FirstLetter)
	row.Int(c, 9, &p.Clean)
	// The numbers from 10 to 29 belong to the messages that embed this one.
	row.Int(c, 30, &p.LastTick)
	row.Message(c, 31, &p.Committed, (*Committed).fields)
	row.Int(c, 32, &p.TickEnd)
}

func (c *ConsumerChange) fields(codec *row.Codec) {
	c.RowFields(codec)
	row.Int(codec, 10, &c.Op)
	row.Int(codec, 11, &c.TopicID)
	row.Int(codec, 12, &c.Fields)
	row.Int(codec, 13, &c.Creator)
	row.Int(codec, 14, &c.Time)
	row.List(codec, 15, &c.Pages, 1, (*jobs.Page).Fields)
	codec.Bool(16, &c.IsWhole)
	row.List(codec, 17, &c.Starts, record.MaxPartitions-1, (*PartitionStart).fields)
	codec.Bool(18, &c.MustExist)
	codec.Bool(25, &c.IsByReader)
}

func decodeConsumerRow(body []byte) (Control, error) {
	c := new(ConsumerChange)
	err := row.Read(body, c, (*ConsumerChange).fields)
	fitsLayout := c.Op != 0 && c.Op <= NoteDeleted && c.NeedsTables()
	if err != nil || !fitsLayout || c.Check() != nil {
		return Control{}, fmt.Errorf("%w: change of a cursor or a queue", ErrMalformed)
	}
	return Control{Consumer: c}, nil
}

// OpenPage returns the jobs of format 2 from an offset up to Next. They are fresh, so a leader reads their keys again.
func (p *Progress) OpenPage(from record.Offset) jobs.Page {
	page := jobs.Page{From: from, To: p.Next}
	for _, o := range p.Open {
		if o.Offset >= from {
			page.Rows = append(page.Rows, jobs.Job{Offset: o.Offset, Link: o.Offset + 1, Failures: o.Failures, Time: 1000 * record.Millis(o.Due)})
		}
	}
	return page
}
