package entry

import (
	"encoding/binary"
	"fmt"

	"github.com/logd-io/logd/internal/wire/record"
)

// A batch with flagMarks has no producer, the count 0, and one or more marks in place of its records:
//
//	mark      consumer | epoch u64 | offset u64 | action u8 | attempt u8 | due u32
//	consumer  is a queue u8 | length u8 | topic name | length u8 | name
//
// From format 6 on, a cursor's mark may cover several partitions:
//
//	whole mark  5 | through u64 | length u32 | record.Others | mark
const (
	markFixedBytes = 3 + 8 + 8 + 1 + 1 + 4

	wholeMark           = 5
	wholeMarkFixedBytes = 1 + 8 + 4
)

const (
	// MaxMarks is how many jobs a call may name, and how many marks a batch of format 2 may have.
	MaxMarks = 500
	// MaxJobMarks is how many marks a batch of format 3 may have.
	MaxJobMarks = 2048
)

// MarksSize returns an upper bound on the bytes that the marks take in an entry.
func MarksSize(marks ...record.Mark) (size int) {
	for i := range marks {
		m := &marks[i]
		if isJobMark(m) {
			size += maxJobMarkBytes + len(m.Reason)
		}
		if m.Through != 0 {
			size += wholeMarkFixedBytes + len(m.Others)
		}
		sharesNames := isJobMark(m) && i > 0 && isSameQueue(m, &marks[i-1])
		if !sharesNames {
			size += markFixedBytes + len(m.Topic) + len(m.Name)
		}
	}
	return size
}

// CheckCount returns a *record.InvalidError unless a call may have n values in the named field.
func CheckCount(field string, n int) error {
	if n == 0 || n > MaxMarks {
		return &record.InvalidError{Field: field, Why: fmt.Sprintf("a call must have 1 to %d %s, not %d", MaxMarks, field, n)}
	}
	return nil
}

// CheckMarks returns a *record.InvalidError unless nodes of format 3 can apply the marks as one batch.
func CheckMarks(marks ...record.Mark) error {
	if len(marks) == 0 || len(marks) > MaxJobMarks {
		return CheckCount("receipts", len(marks))
	}
	for i := range marks {
		m := &marks[i]
		// In a job's row, the lease number 0 means that the job was never leased.
		lacksNumber := m.Term == 0 && (m.Action == record.Lease || m.Action == record.Adopt)
		switch {
		case m.Action > record.LastAction || !m.Queue && m.Action != record.Done:
			return &record.InvalidError{Field: "action", Why: fmt.Sprintf("a %s has no action %d", m.Kind(), m.Action)}
		case m.Time < 0 || len(m.Reason) > record.MaxJobError || lacksNumber || !m.HasValidOthers():
			return &record.InvalidError{Field: "action", Why: fmt.Sprintf("the arguments of action %d are malformed", m.Action)}
		case i == 0 || m.Consumer != marks[i-1].Consumer:
			if err := m.Check(); err != nil {
				return err
			}
		}
	}
	return nil
}

// AppendMarks appends a batch of marks that CheckMarks accepts.
func AppendMarks(dst []byte, marks ...record.Mark) []byte {
	dst = appendHeader(dst, &Batch{}, flagMarks, 0)
	begin := len(dst)
	var previous *record.Mark
	for i := range marks {
		dst = appendMark(dst, &marks[i], previous)
		previous = &marks[i]
	}
	binary.LittleEndian.PutUint32(dst[begin-4:], uint32(len(dst)-begin))
	return dst
}

func appendMark(dst []byte, m, previous *record.Mark) []byte {
	if isJobMark(m) {
		return appendJobMark(dst, *m, previous)
	}
	if m.Through != 0 {
		dst = AppendU64(append(dst, wholeMark), uint64(m.Through))
		dst = append(binary.LittleEndian.AppendUint32(dst, uint32(len(m.Others))), m.Others...)
	}
	dst = AppendU64(appendConsumer(dst, m.Consumer), m.Epoch, uint64(m.Offset))
	return binary.LittleEndian.AppendUint32(append(dst, byte(m.Action), m.Attempt), m.Due)
}

func appendConsumer(dst []byte, c record.Consumer) []byte {
	return AppendName(AppendName(append(dst, flagIf(c.Queue, 1)), c.Topic), c.Name)
}

func (f *Fields) consumer() record.Consumer {
	return record.Consumer{Queue: f.U8() != 0, Topic: f.Name(), Name: f.Name()}
}

// mark reads what appendMark wrote. It shares the names of the previous mark, which may be nil.
func (f *Fields) mark(previous *record.Mark) (m record.Mark) {
	if len(f.Rest) > 0 && f.Rest[0] == jobMark {
		return f.jobMark(previous)
	}
	if len(f.Rest) > 0 && f.Rest[0] == wholeMark {
		f.U8()
		m.Through = record.Position(f.U64())
		m.Others = record.Others(f.Take(int(f.U32())))
		f.Short = f.Short || m.Through == 0
	}
	if previous != nil {
		m.Consumer = previous.Consumer
	}
	m.Queue = f.U8() != 0
	for _, name := range [...]*string{&m.Topic, &m.Name} {
		if b := f.Take(int(f.U8())); string(b) != *name {
			*name = string(b)
		}
	}
	m.Epoch = f.U64()
	m.Offset = record.Offset(f.U64())
	m.Action = record.Action(f.U8())
	m.Attempt = f.U8()
	m.Due = f.U32()
	// This layout lacks the arguments of a job mark, which would be applied with zeros.
	f.Short = f.Short || isJobMark(&m)
	return m
}

// decodeMarks fills in the marks of h from body.
func (h *Batch) decodeMarks(body []byte) error {
	if len(body) > 0 && body[0] == groupCommitMark {
		return h.decodeGroupCommit(body[1:])
	}
	if len(body) > 0 && body[0] == transactionMark {
		return h.decodeTransactionCall(body[1:])
	}
	f := Fields{Rest: body}
	h.Marks = make([]record.Mark, 0, min(len(body)/32+1, MaxJobMarks))
	var previous *record.Mark
	for len(f.Rest) > 0 && !f.Short && len(h.Marks) < MaxJobMarks {
		h.Marks = append(h.Marks, f.mark(previous))
		previous = &h.Marks[len(h.Marks)-1]
	}
	if !f.IsDone() || CheckMarks(h.Marks...) != nil {
		return fmt.Errorf("%w: marks at %d", ErrMalformed, h.Pos)
	}
	return nil
}

// HasRecords returns false for a control entry and for an entry that has only marks, and true for any other payload. A
// node whose disk is nearly full refuses only the entries for which it returns true.
func HasRecords(payload []byte) bool {
	if len(payload) == 0 || payload[0] != kindData {
		return !IsControl(payload)
	}
	_, w := binary.Uvarint(payload[1:])
	f := Fields{Rest: payload}
	f.Take(1 + w)
	for !f.IsDone() {
		header := f.Take(batchFixedBytes - 4)
		if f.Short || header[batchFlagsAt] != flagMarks {
			return true
		}
		f.Take(int(f.U32())) // the marks
	}
	return w <= 0 || len(payload) == 1+w
}
