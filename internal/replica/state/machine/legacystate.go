package machine

import (
	"fmt"
	"io"

	"github.com/logd-io/logd/internal/replica/state/entry"
)

// A checkpoint's state in formats 1 and 2:
//
//	format u8 | head (head.go) | in format 2: topics (legacytopics.go)
const maxLegacyBytes = 4 << 20

// encodeLegacy returns the whole state in format 1 or 2.
func (m *Machine) encodeLegacy() []byte {
	b := m.appendHead([]byte{byte(m.Format())})
	if m.topics != nil {
		b = m.topics.encode(b)
	}
	return b
}

// readLegacy reads the output of encodeLegacy after its first byte.
func readLegacy(r io.Reader, hasTopics bool) (*Machine, error) {
	b, err := io.ReadAll(io.LimitReader(r, maxLegacyBytes))
	if err != nil {
		return nil, err
	}
	m := New()
	f := &entry.Fields{Rest: b}
	err = m.decodeHead(f, hasTopics)
	if err == nil && hasTopics {
		m.topics, err = decodeTopics(f, m.Next)
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: %w", ErrMalformed, err)
	case !f.IsDone():
		return nil, ErrMalformed
	}
	return m, nil
}
