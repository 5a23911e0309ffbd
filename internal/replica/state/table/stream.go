package table

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// A stream has the rows of several sections, in ascending order of the sections. An empty section takes no space.
// Integers are little endian.
//
//	stream  frame... | a frame of section 0, without rows
//	frame   section u8 | length of the rows u32 | {length uvarint, row}... | crc32c u32
//
// A frame's checksum covers the earlier frames too, so it also detects a missing one.
const (
	frameHeader = 1 + 4
	// fullFrame is the size at which a frame takes no more rows.
	fullFrame = 256 << 10
	// MaxRow is the size of the largest row.
	MaxRow   = 4 << 20
	maxFrame = fullFrame + binary.MaxVarintLen32 + MaxRow
)

var (
	// ErrCorrupt reports rows that have changed in memory without their table's knowledge.
	ErrCorrupt = errors.New("the replicated state in memory is corrupt")
	// ErrMalformed reports a stream that Write did not write.
	ErrMalformed = errors.New("malformed checkpoint state")

	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// Rows passes encoded rows to each, until that fails. A row is valid only during the call.
type Rows func(each func(row []byte) error) error

// Section is the rows of one table. Its number is not 0.
type Section struct {
	Number uint8
	Rows   Rows
}

// Write writes a stream. After an error, Read refuses the output.
func Write(w io.Writer, sections []Section) error {
	var crc uint32
	frame := make([]byte, frameHeader)
	flush := func(section uint8) error {
		frame[0] = section
		binary.LittleEndian.PutUint32(frame[1:], uint32(len(frame)-frameHeader))
		crc = crc32.Update(crc, castagnoli, frame)
		frame = binary.LittleEndian.AppendUint32(frame, crc)
		_, err := w.Write(frame)
		frame = frame[:frameHeader]
		return err
	}
	for _, s := range sections {
		err := s.Rows(func(row []byte) error {
			if len(row) > MaxRow {
				// Read could refuse the frame, and the node would not start from its own checkpoint.
				return fmt.Errorf("a row of %d bytes exceeds the limit of %d", len(row), MaxRow)
			}
			frame = protowire.AppendBytes(frame, row)
			if len(frame) < fullFrame {
				return nil
			}
			return flush(s.Number)
		})
		if err == nil && len(frame) > frameHeader {
			err = flush(s.Number)
		}
		if err != nil {
			return fmt.Errorf("write section %d: %w", s.Number, err)
		}
	}
	// Without the last frame, a stream that was cut between two frames would look complete.
	return flush(0)
}

// Read passes the verified rows of a stream to each, and reads r to its end. It holds one frame at a time. Every error
// is an ErrMalformed, except a failure of r.
func Read(r io.Reader, each func(section uint8, row []byte) error) error {
	frames := frameReader{r: r}
	for last := uint8(0); ; {
		section, rows, err := frames.next()
		switch {
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
			return fmt.Errorf("%w: it is truncated", ErrMalformed)
		case err != nil:
			return err
		case section == 0 && len(rows) == 0:
			return requireEnd(r)
		case section < max(last, 1):
			return fmt.Errorf("%w: section %d follows section %d", ErrMalformed, section, last)
		}
		last = section
		for len(rows) > 0 {
			row, n := protowire.ConsumeBytes(rows)
			err = protowire.ParseError(n)
			if err == nil {
				err = each(section, row)
			}
			if err != nil {
				return fmt.Errorf("%w: section %d: %w", ErrMalformed, section, err)
			}
			rows = rows[n:]
		}
	}
}

func requireEnd(r io.Reader) error {
	n, err := io.Copy(io.Discard, io.LimitReader(r, 1))
	if n > 0 {
		return fmt.Errorf("%w: data after its end", ErrMalformed)
	}
	return err
}

type frameReader struct {
	r   io.Reader
	crc uint32
	buf []byte
}

func (f *frameReader) next() (section uint8, rows []byte, err error) {
	var header [frameHeader]byte
	if _, err := io.ReadFull(f.r, header[:]); err != nil {
		return 0, nil, err
	}
	n := binary.LittleEndian.Uint32(header[1:])
	if n > maxFrame {
		// The checksum is not verified yet, so a corrupt length could allocate 4 GiB.
		return 0, nil, fmt.Errorf("%w: a frame of %d bytes", ErrMalformed, n)
	}
	f.buf = slices.Grow(f.buf[:0], int(n)+4)[:n+4]
	if _, err := io.ReadFull(f.r, f.buf); err != nil {
		return 0, nil, err
	}
	f.crc = crc32.Update(crc32.Update(f.crc, castagnoli, header[:]), castagnoli, f.buf[:n])
	if f.crc != binary.LittleEndian.Uint32(f.buf[n:]) {
		return 0, nil, fmt.Errorf("%w: a frame has a wrong checksum", ErrMalformed)
	}
	return header[0], f.buf[:n], nil
}
