package entry

import (
	"encoding/binary"
	"fmt"

	"github.com/logd-io/logd/internal/base/compressed"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// From format 5 on, the extra message of a part may say that it is compressed. A table then follows that message, and the
// frames take the place of the records, one after the other:
//
//	table  frame count u16 | row...
//	row    flags u8 | partition u16 | record count u32 | decoded size u32 | frame length u32 | xxhash u64 | highest timestamp i64
//
// A spread part has a frame for each partition that it reaches, in rising order. Any other part has one frame.
const (
	frameHasTombstone = 1 << iota
	frameHasDueTime
	frameHasUntimed
	knownFrameFlags = frameHasTombstone | frameHasDueTime | frameHasUntimed

	frameRowBytes = 1 + 2 + 4 + 4 + 4 + 8 + 8
)

const (
	// MinCompressedBytes is the size of records from which the leader makes a frame. Nodes accept smaller frames too.
	MinCompressedBytes = 8 << 10
	// maxDecodedBytes bounds what all frames of an entry decode to. So applying it takes no more memory than a plain one.
	maxDecodedBytes = commitlog.MaxEntryBytes
)

// CanCompress reports whether an entry may store p as frames. A condition needs its key in the clear. A part above
// MaxBatchBytes is a large record, which readers must find by its stored size.
func CanCompress(p *record.Part) bool {
	return !p.Refused && p.If == nil && p.RecordBytes() <= MaxBatchBytes
}

// DecodeRecords sets the Records of a part that has only Frames. They get memory of their own. The error wraps ErrMalformed.
func DecodeRecords(p *record.Part) error {
	if p.Frames == nil || p.Records != nil {
		return nil
	}
	size := p.RecordBytes()
	records := make([]byte, size, size+compressed.Slack)
	rest := records
	for i := range p.Frames {
		frame := &p.Frames[i]
		err := compressed.Decode(rest[:frame.Size], frame.Data)
		if err == nil {
			err = record.CheckBatch(rest[:frame.Size], frame.Count)
		}
		if err != nil {
			return fmt.Errorf("%w: frame %d for topic %q: %w", ErrMalformed, i, p.Topic, err)
		}
		rest = rest[frame.Size:]
	}
	p.Records = records[:size:size]
	return nil
}

func frameTableSize(frames []record.Frame) int {
	if frames == nil {
		return 0
	}
	return 2 + len(frames)*frameRowBytes
}

// appendFrames appends the end of a compressed part: the table, the length of all frames, and the frames.
func appendFrames(dst []byte, p *record.Part) []byte {
	le := binary.LittleEndian
	dst = le.AppendUint16(dst, uint16(len(p.Frames)))
	for i := range p.Frames {
		frame := &p.Frames[i]
		dst = append(dst, flagIf(frame.HasTombstone, frameHasTombstone)|flagIf(frame.HasDueTime, frameHasDueTime)|flagIf(frame.HasUntimed, frameHasUntimed))
		dst = le.AppendUint16(dst, frame.Partition)
		dst = le.AppendUint32(dst, frame.Count)
		dst = le.AppendUint32(dst, frame.Size)
		dst = le.AppendUint32(dst, uint32(len(frame.Data)))
		dst = AppendU64(dst, frame.Sum, uint64(frame.MaxTimestamp))
	}
	dst = le.AppendUint32(dst, uint32(p.StoredBytes()))
	for i := range p.Frames {
		dst = append(dst, p.Frames[i].Data...)
	}
	return dst
}

// frames reads what appendFrames wrote.
func (f *Fields) frames() []record.Frame {
	le := binary.LittleEndian
	count := int(le.Uint16(f.Take(2)))
	table := Fields{Rest: f.Take(count * frameRowBytes)}
	data := Fields{Rest: f.Take(int(f.U32()))}
	if f.Short || count == 0 {
		f.Short = true
		return nil
	}
	frames := make([]record.Frame, count)
	for i := range frames {
		frame := &frames[i]
		flags := table.U8()
		f.Short = f.Short || flags&^knownFrameFlags != 0
		frame.HasTombstone = flags&frameHasTombstone != 0
		frame.HasDueTime = flags&frameHasDueTime != 0
		frame.HasUntimed = flags&frameHasUntimed != 0
		frame.Partition = le.Uint16(table.Take(2))
		frame.Count = table.U32()
		frame.Size = table.U32()
		frame.Data = data.Take(int(table.U32()))
		frame.Sum = table.U64()
		frame.MaxTimestamp = int64(table.U64())
	}
	f.Short = f.Short || !data.IsDone()
	return frames
}

// hasValidFrames reports whether the frames of p agree with the rest of it. It decodes none.
func hasValidFrames(p *record.Part) bool {
	var count uint64
	for i := range p.Frames {
		frame := &p.Frames[i]
		count += uint64(frame.Count)
		// A record takes at least a byte.
		hasRecords := 0 < frame.Count && frame.Count <= frame.Size && frame.Size <= MaxBatchBytes
		hasData := 0 < len(frame.Data) && len(frame.Data) <= compressed.MaxBytes(int(frame.Size))
		isInOrder := i == 0 || frame.Partition > p.Frames[i-1].Partition
		if !hasRecords || !hasData || !isInOrder || frame.Partition >= max(p.Spread.Partitions, 1) {
			return false
		}
	}
	return count == uint64(p.Count) && CanCompress(p)
}

// decodedBytes returns what the frames of h decode to.
func (h *Batch) decodedBytes() (size int) {
	for i := range h.Parts {
		if p := &h.Parts[i]; p.Frames != nil {
			size += p.RecordBytes()
		}
	}
	return size
}
