package pack

import (
	"github.com/logd-io/logd/internal/base/compressed"
	"github.com/logd-io/logd/internal/replica/state/manifest"
)

// outputChunk is a chunk on its way into a run.
type outputChunk struct {
	Chunk
	raw     []byte // nil: it needs no compression
	hasHole bool
	fromLog Compressed     // if it has a Frame, that has the records, and raw has only what precedes them
	frame   []byte         // the result of compressing raw, or a copied frame
	reused  *manifest.File // the pack in which it stays, or nil
}

// maxStored returns a size that a chunk of that many bytes cannot exceed once it is compressed, even if it is split.
func maxStored(raw int64) int64 {
	return int64(guardBytes + compressed.MaxBytes(0) + compressed.MaxBytes(int(raw)))
}

// compress returns the frame of w.raw, which is valid until the next call.
func (w *writer) compress() ([]byte, Frame) {
	w.stored = compressed.Append(w.stored[:0], w.raw)
	return w.stored, Frame{Stored: int64(len(w.stored)), Raw: int64(len(w.raw))}
}

// compressGroup gives the sealed chunks their frames. It is safe for concurrent use.
func (w *writer) compressGroup(g *group[outputChunk]) {
	for i := range g.items {
		k := &g.items[i]
		if k.raw == nil {
			continue
		}
		if w.WithTimestamps {
			k.MaxTimestamp = k.times().highest(k.Newest)
		}
		begin := len(g.out)
		if w.SplitsChunks && !k.hasHole && isWorthSplitting(k.Count, int(k.recordBytes())) {
			g.out = k.appendSplit(g.out)
		} else {
			g.out = compressed.Append(g.out, k.raw)
		}
		k.frame = g.out[begin:]
		k.Stored = int64(len(k.frame))
	}
}

// times returns a summary of the chunk's records that may lack the Sum.
func (k *outputChunk) times() Summary {
	if k.fromLog.Frame != nil {
		return k.fromLog.Summary
	}
	return summarizeTimes(k.raw[k.Headers:])
}

// appendSplit appends the guard and the two frames of a split chunk, and sets k.Prefix.
func (k *outputChunk) appendSplit(dst []byte) []byte {
	begin := len(dst)
	dst = append(dst, make([]byte, guardBytes)...)
	dst = compressed.Append(dst, k.raw[:k.Headers])
	k.Prefix = int64(len(dst) - begin)
	if k.fromLog.Frame != nil {
		dst = append(dst, k.fromLog.Frame...)
	} else {
		dst = compressed.Append(dst, k.raw[k.Headers:])
	}
	guard := guardOf(dst[begin+guardBytes:])
	copy(dst[begin:], guard[:])
	return dst
}

// seal empties the draft into a pipeline, and returns the chunk's size before compression.
func (d *draft) seal(p *pipeline[outputChunk]) int64 {
	k := d.takeChunk(p.open)
	p.add(k, k.Raw)
	return k.Raw
}

// sealWith is seal for a draft that has only the header of a compressed batch.
func (d *draft) sealWith(records *Compressed, p *pipeline[outputChunk]) int64 {
	k := d.takeChunk(p.open)
	k.Raw += int64(records.Size)
	k.fromLog = *records
	k.fromLog.Frame = p.keep(records.Frame)
	p.add(k, int64(len(records.Frame)))
	return k.Raw
}

// takeChunk empties the draft into the memory of a group.
func (d *draft) takeChunk(g *group[outputChunk]) outputChunk {
	k := outputChunk{Chunk: Chunk{Span: d.Span}, hasHole: d.hasHole}
	records := len(d.records)
	begin := len(g.in)
	g.in = d.take(g.in)
	k.raw = g.in[begin:]
	k.Raw = int64(len(k.raw))
	k.Headers = k.Raw - int64(records)
	return k
}
