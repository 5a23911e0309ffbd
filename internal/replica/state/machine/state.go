package machine

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/replica/state/table"
	"github.com/logd-io/logd/internal/wire/record"
)

// A checkpoint's state begins with its format, in one byte. The files legacy*.go have formats 1 and 2. From format 3 on, a
// stream of package table follows, with these sections and then those of tables.go:
const (
	sectionHead    = 1 // one row: fingerprint u64 | head (head.go)
	sectionSummary = 2 // one row: topics.fields
	sectionLinks   = 3 // Link.fields, oldest first
	sectionSpreads = 4 // from format 4 on: producers.spreadRows
)

var (
	// ErrMalformed reports a state that no Snapshot has written.
	ErrMalformed = table.ErrMalformed
	// ErrCorrupt reports that the machine's memory has changed by itself. The machine must not be used.
	ErrCorrupt = table.ErrCorrupt
)

// Snapshot is a machine's state at one entry. It can be written while the machine applies further entries.
type Snapshot struct {
	prefix   []byte // the whole state, before format 3
	sections []table.Section
}

// Snapshot returns the current state. It copies no table.
func (m *Machine) Snapshot() *Snapshot {
	if m.Format() < entry.FormatTables {
		return &Snapshot{prefix: m.encodeLegacy()}
	}
	s := &Snapshot{prefix: []byte{byte(m.Format())}, sections: []table.Section{
		smallSection(sectionHead, m.appendHead(entry.AppendU64(nil, m.Fingerprint()))),
		smallSection(sectionSummary, row.Append(nil, m.topics, (*topics).fields)),
		smallSection(sectionLinks, m.topics.linkRows()...),
		smallSection(sectionSpreads, m.producers.spreadRows()...),
	}}
	for _, t := range m.sections() {
		s.sections = append(s.sections, table.Section{Number: t.number, Rows: t.rows.Snapshot()})
	}
	return s
}

func (s *topics) linkRows() (rows [][]byte) {
	for i := range s.links {
		rows = append(rows, row.Append(nil, &s.links[i], (*Link).fields))
	}
	return rows
}

func smallSection(number uint8, rows ...[]byte) table.Section {
	return table.Section{Number: number, Rows: func(each func([]byte) error) error {
		for _, b := range rows {
			if err := each(b); err != nil {
				return err
			}
		}
		return nil
	}}
}

// Write writes the state, as checkpoints hold it. It returns an error of w, or ErrCorrupt (M2).
func (s *Snapshot) Write(w io.Writer) error {
	if _, err := w.Write(s.prefix); err != nil || s.sections == nil {
		return err
	}
	return table.Write(w, s.sections)
}

// Encode returns the whole state in memory, so it suits only small machines. If the machine is corrupt, Decode
// refuses the result.
func (m *Machine) Encode() []byte {
	var b bytes.Buffer
	_ = m.Snapshot().Write(&b)
	return b.Bytes()
}

// Decode is Read for a state in memory.
func Decode(b []byte) (*Machine, error) { return Read(bytes.NewReader(b)) }

// Read returns the machine whose state is all of r. The error is one of r, or an ErrMalformed.
func Read(r io.Reader) (*Machine, error) {
	var format [1]byte
	if _, err := io.ReadFull(r, format[:]); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	switch format[0] {
	case entry.FormatLog, entry.FormatTopics:
		return readLegacy(r, format[0] == entry.FormatTopics)
	case entry.FormatTables, entry.FormatExtended, entry.Format5, entry.Format6, entry.Format7:
		return readTables(r, int(format[0]))
	}
	return nil, fmt.Errorf("%w: version %d", ErrMalformed, format[0])
}

func readTables(r io.Reader, format int) (*Machine, error) {
	m := New()
	m.topics = newTopics()
	m.topics.Format = format
	var fingerprint uint64
	var last uint8
	sections := m.sections()
	err := table.Read(r, func(number uint8, b []byte) error {
		isFirst := number != last
		last = number
		switch {
		case number == sectionHead && isFirst:
			f := &entry.Fields{Rest: b}
			fingerprint = f.U64()
			if err := m.decodeHead(f, true); err != nil || f.IsDone() {
				return err
			}
			return row.ErrMalformed
		case number == sectionSummary && isFirst:
			return row.Read(b, m.topics, (*topics).fields)
		case number == sectionSpreads:
			return m.producers.restoreSpreads(b)
		case number == sectionLinks:
			var l Link
			if err := row.Read(b, &l, (*Link).fields); err != nil {
				return err
			}
			return m.topics.restoreLink(l)
		}
		if i := slices.IndexFunc(sections, func(s section) bool { return s.number == number }); i >= 0 {
			return sections[i].load(b)
		}
		// A node that skipped an unknown table would go on with a part of the state.
		return errors.New("unexpected row")
	})
	switch {
	case err != nil:
		return nil, err
	case m.topics.ids[record.DefaultTopic] != record.DefaultTopicID || m.topics.Split > m.Next:
		return nil, fmt.Errorf("%w: topics", ErrMalformed)
	case m.Fingerprint() != fingerprint:
		// The frames' checksums show only that the bytes are as written. A node that read another state from them would
		// diverge (M2).
		return nil, fmt.Errorf("%w: its rows do not have its fingerprint", ErrMalformed)
	}
	m.topics.touchAllQueues()
	m.topics.noteQueues(new(Result))
	return m, nil
}
