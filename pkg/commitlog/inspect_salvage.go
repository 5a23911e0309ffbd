package commitlog

import (
	"bytes"
	"slices"
)

// CorrectedFrames is like Frames, but solves the checksums of corrupt frames for one changed byte. A frame whose payload then
// verifies comes as an intact one. If the byte lies in the payload, the frame stays Damaged, and guess is the payload with that
// byte corrected. Wider corruption can mimic one byte, so the caller must check a guess.
func (n *Inspection) CorrectedFrames(from uint64, each func(f *Frame, guess []byte) error) error {
	var next point // where the frame after the last one begins, unless it begins a segment
	correctHeaders := func(before uint64) error {
		next.index = max(next.index, 1)
		for ; next.index < before; next.index++ {
			f, err := n.frameWithCorrectedHeader(next)
			if f == nil {
				return err
			}
			next.byteOffset = f.Place + frameBytes(len(f.Data))
			if err := each(f, nil); err != nil {
				return err
			}
		}
		return nil
	}
	if s := n.segmentOf(from); s != nil {
		next.index = s.first
	}
	err := n.Frames(from, func(f *Frame) error {
		if err := correctHeaders(f.Index); err != nil {
			return err
		}
		next = point{f.Index + 1, f.Place + frameBytes(len(f.Data))}
		f.Damaged = f.Damaged && crc(f.Data) != f.PayloadCRC // otherwise only the padding has changed
		if f.Damaged {
			return each(f, correctOneByte(f.Data, f.PayloadCRC))
		}
		return each(f, nil)
	})
	if err != nil {
		return err
	}
	return correctHeaders(next.index + 1)
}

// segmentOf returns the segment that should have an entry, or nil.
func (n *Inspection) segmentOf(index uint64) *segment {
	for _, s := range slices.Backward(n.segments) {
		if s != nil && s.first <= index {
			return s
		}
	}
	return nil
}

// frameWithCorrectedHeader returns nil unless changing one byte of a frame's header makes both of its checksums verify.
func (n *Inspection) frameWithCorrectedHeader(at point) (*Frame, error) {
	s := n.segmentOf(at.index)
	if s == nil {
		return nil, nil
	}
	if s.first == at.index {
		at.byteOffset = segmentHeaderBytes
	}
	header, err := s.bytesAt(at.byteOffset, frameHeaderBytes)
	if err != nil {
		return nil, err
	}
	for i, stored := range header {
		for change := 1; change <= 0xff; change++ {
			header[i] = stored ^ byte(change)
			h, ok := decodeHeader(header, s.id, at.byteOffset)
			if !ok || h.index != at.index {
				continue
			}
			b, err := s.bytesAt(at.byteOffset, h.bytes())
			if err != nil || !h.hasValidPayload(b) {
				return nil, err
			}
			return &Frame{Entry: h.entry(b), Segment: s.name, Place: at.byteOffset, Ordinal: h.ordinal, Commit: h.commit, PayloadCRC: h.payloadCRC}, nil
		}
		header[i] = stored
	}
	return nil, nil
}

// bytesAt returns nil if the file ends before the last of the bytes.
func (s *segment) bytesAt(byteOffset, size int64) ([]byte, error) {
	if byteOffset+size > s.size {
		return nil, nil
	}
	b := make([]byte, size)
	return b, readFull(s.handle.file, b, byteOffset)
}

// correctOneByte returns a copy of data that differs in one byte and has the wanted checksum, or nil unless there is exactly one.
//
// A CRC is linear: a change of the last byte alters it by that change's row of the table, and each further byte moves the
// difference by one step. So the search takes the difference back, step by step, and looks for a row.
func correctOneByte(data []byte, want uint32) (corrected []byte) {
	var rowOf [256]byte // by the highest byte, in which all rows differ
	for row, value := range castagnoli {
		rowOf[value>>24] = byte(row)
	}
	difference := crc(data) ^ want
	for i := len(data) - 1; i >= 0 && difference != 0; i-- {
		row := rowOf[difference>>24]
		if difference == castagnoli[row] {
			if corrected != nil {
				// Two corrections fit, and picking one could invent a record.
				return nil
			}
			corrected = bytes.Clone(data)
			corrected[i] ^= row
		}
		difference = (difference^castagnoli[row])<<8 | uint32(row)
	}
	return corrected
}

// IntactRecords returns the decoded records of a batch if they match its link's checksum, whatever has happened to the rest of their
// frame. Otherwise it returns nil.
func (n *Inspection) IntactRecords(r *OffsetRecord) ([]byte, error) {
	s := n.segmentOf(r.Index)
	if s == nil || r.Link.Topic == 0 {
		return nil, nil
	}
	stored, err := s.bytesAt(r.Place+frameHeaderBytes+int64(r.Pos), int64(r.Len))
	if err != nil || crc(stored) != r.Link.CRC {
		return nil, err
	}
	records, _ := r.Decode(stored, allocOnHeap) // nil if they do not decode
	return records, nil
}
